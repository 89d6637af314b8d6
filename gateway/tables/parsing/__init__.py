"""Turns delimited text into readings. Start with `rows`.

- How are numbers and times written? `cells`, `times` and `patterns` recognise and parse the notations.
- Which times need more? `short_years`, `named_zones`, `repeated_hours`, `recording_times`, `yearless` and
  `undated`. `pattern_hints` suggests patterns for the rest.
- Which numbers are no values? `error_codes`.
- What happens to a row without a time? `missing_times`.
- What if a column has the zones? `zone_column`.
"""
