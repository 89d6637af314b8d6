"""Draws charts with matplotlib, as inline SVG for reports or as image files."""
