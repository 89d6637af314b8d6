"""Builds the HTML report: one page without scripts or external resources."""
