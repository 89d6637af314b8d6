"""Decides what each column of a table means. Start with `roles`.

- What does a heading say? `headings`, `unit_symbols` and `kinds_and_units`.
- What do the cells hold? `column_types`.
- Which column is which? `stated_columns`, `time_columns`, `time_parts`, `devices`, `value_column` and
  `event_logs`.
- Which rows or numbers does a job get? `views`.
"""
