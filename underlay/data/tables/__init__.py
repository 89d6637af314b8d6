"""Reads users' tables of readings, for jobs and for sensors.

`series` gives each file its `Layout` once, by `detection` or from a `schema`. `blocks` turns every file
format into delimited UTF-8 text, and `rows` turns that text into readings. `survey` describes a table.

Start with `layout`, then `series`. A column's *place*, or `at`, is its index from 0; -1 means no column.

Finding a layout:

- Which files are meant? `locations` and `s3`. How are they opened? `containers`, `encodings`, `json_lines`.
- How is one file examined for thousands? `styles`.
- What is the format? `sniffing`. Where is the header? `header_search`, `header_rows` and `headers`.
- What does a heading say? `headings` and `kinds_and_units`.
- Which column is which? `roles`, with `stated_columns`, `time_columns`, `devices`, `value_column`,
  `column_types` and `event_logs`.
- How are numbers and times written? `cells` and `times` recognise and parse the notations. `notations`
  combines the evidence of all files.
- Which times need more? `short_years`, `named_zones`, `repeated_hours`, `recording_times`, `yearless` and
  `undated`.
- What if there are no times? `untimed` and `totals`.
- What can the user state? `options` (`option_checks`), or a `schema` (`schema_layouts`, `schema_saving`).
- How is a logger's export recognised? `known_formats`, which are `partial_schemas` in the folder `known/`.
- Which rows are not records? `skipped_rows` decides, and `row_repairs` removes them for all readers.

Checking it:

- Are series mixed? `series_rules`, `file_rules` and `series_tags` check before a job, and `profile` during
  it. `distinct` looks beyond the sample.
- Are rows damaged? `cut_rows`. Are units mixed? `units`.
- How is the user asked to choose? `ambiguity`.

Using it in a job:

- Which open questions stop the job? `selection`. `compatibility` gives released jobs their former names.
- Which rows or numbers does it get? `views`, without the lines in `copies`.
"""
