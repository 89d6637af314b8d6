"""Runs the tasks of built-in aggregates on DuckDB."""
