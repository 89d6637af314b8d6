"""Diagnostics about data files."""
