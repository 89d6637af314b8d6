"""Reads users' data: tables, timestamps, and the meaning of names and units.

- How does a file become readings? `tables`. Its diagnostics are declared in `rules`.
- What does a name or a unit mean, in tables and in messages? `meaning`.
- How are time zones, ISO 8601, `since` and `until` read? `times`.
- Which text in a CSV file would a spreadsheet run? `formulas`.
- How does DuckDB work under fork and a memory limit? `database`.
"""
