"""Reads users' tables of readings, for jobs, queries, imports and sensors.

Start with `layout`, which says what a file means. Then read `series`, which gives each file its `Layout`
once. A column's *place*, or `at`, is its index from 0; -1 means no column.

A file passes these stages:

1. `opening` finds it, and turns every file format into delimited UTF-8 text.
2. `detecting` finds its header and notations.
3. `columns` decides which column is the time, the device and the value.
4. `checking` looks for mixed series, mixed units and damaged rows.
5. `parsing` turns its text into readings. The earlier stages use it on samples.

Other questions:

- What can the user state? `options` (`option_checks`), or a `schema` (`schema_saving`).
- How is the user asked to choose? `ambiguity`. What describes a whole table? `survey`.
- Which sheets of a workbook are read? `sheet_selection`.
- Which open questions stop a job? `selection`. Which names does it get? `job_names`.
- Under which names did an import by 0.3.0 store a table? `uncatalogued_names`.
- How does a sensor read states, or a file without times? `replaying`. And a camera's log? `event_rows`.
- Which lines does a job skip because they repeat others? `copies`.
- How is a problem of many files reported once? `causes`. The diagnostics are declared in `rules`.
- How does DuckDB work under fork and a memory limit? `database`.
"""
