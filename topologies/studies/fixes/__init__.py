"""Searches for settings that cure the failure of a run: `birdhouse why --test`."""
