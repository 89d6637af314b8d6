"""SQL with DuckDB: `readings` and `source` create the two views, and `database` runs a query over them.

Start with `job_sql`, which calls the steps in order.

- Which views and names does a query use? `usage`.
- How do files become `source`? `any_table`, `cell_table`, then `column_types` with `source_codes`.
- How do stored records reach DuckDB? The job of `gateway.mapreduce.sql` returns them.
- How do imported tables get their names and rows back? `stored_readings`, `stored_source` and `plain_rows`.
- Which of them does `source` mean? `table_choice`.
- How do the rows of a query become a `Result`? `result_rows`, with `result_file` and `result_times`.
- How is a large result written as CSV or JSON Lines? `result_lines`.
- What is checked? `unit_check`, `level_check`, `zone_rules`, `bad_rows`, `partial_columns` and
  `series_warnings`.
- When do files that disagree stop a query? `same_instants`.
"""
