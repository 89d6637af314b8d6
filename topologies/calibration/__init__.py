"""Fits link settings to a log of a real link. `api.calibrate` is the entry point."""
