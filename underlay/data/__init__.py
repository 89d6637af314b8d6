"""Reads users' data: tables, timestamps, and the meaning of names and units."""
