"""Lets a job read stored data as it would read the files that were imported.

- How do stored records become rows again? `imported_rows`.
- How do they get their files' names? Start with `stored_view`, then `imported_kinds` and `imported_columns`.
"""
