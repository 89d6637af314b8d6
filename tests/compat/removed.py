"""What has left the interface on purpose since the last release. The changelog gives a step for each."""

REMOVED = ()
"""Regular expressions for facts in `last_release/`. A new release empties the list."""
