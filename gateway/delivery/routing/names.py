"""The names of the built-in destinations and routes. Specs and traces use them too."""

STORE = "store"
"""The built-in destination for the storage tier."""
DROP = "drop"
"""The built-in destination that discards observations."""

UNMATCHED = "unmatched"
"""The name of the default route."""
DEAD_LETTER = "dead-letter"
"""The name of the route for dead letters."""
