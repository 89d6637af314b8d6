"""`birdhouse why`: `inquiry` reads a run's ledger, `repeats` tests its blame, and `why` words the result."""
