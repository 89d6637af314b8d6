"""`birdhouse question`: its tables, its decisions, and the bundled questions."""
