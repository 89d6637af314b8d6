"""How faults come: by the clock, by a law, after each other, on a condition, or from load."""
