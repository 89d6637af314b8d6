"""Tests of the folders in `examples/` that are products of their own."""
