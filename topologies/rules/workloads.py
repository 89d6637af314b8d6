"""Diagnostics about sensors, programs and users' protocols."""
