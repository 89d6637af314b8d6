"""Runs the tasks of built-in aggregates by column, with DuckDB and NumPy.

This is a fast path. The row reader, `gateway.tables.parsing.rows`, defines what a row means, and gets
every unusual row. Start with `scan` for files, or `stored` for the store. Both produce the columns of
`batch`.

- What does a row mean? `relation`, with `cells` and `times`. Imports and SQL use it too.
- How does text become a batch? `chunks`, then `relation`, then `readings`.
- When do the rows stay inside DuckDB? `summary`, for counts, sums and extremes.
- How is a batch aggregated? `grouping`, with the values from `operands` and the windows from `panes`.
- What do the reducers merge? `states`.
"""
