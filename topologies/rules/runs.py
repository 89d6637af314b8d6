"""Diagnostics about runs and their results."""
