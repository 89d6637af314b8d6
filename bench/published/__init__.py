"""Birdhouse beside published results. Each module prints one table: `python -m bench.published.NAME`."""
