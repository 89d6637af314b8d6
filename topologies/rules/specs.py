"""Diagnostics about specs, network files and faults."""
