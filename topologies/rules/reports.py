"""Diagnostics about comparisons and reports."""
