"""Checks that a layout gives a table one meaning.

- Are series mixed? `series_rules`, `file_rules` and `series_tags` check before a job, and `profile` during
  it.
- Which files or sheets are one device? `dated_files` and `file_rules`, using `time_spans`.
- When did the logger of dated files not run? `dated_gaps`.
- Could a column name the devices that are named after files? `file_devices`.
- Have quotes joined rows? `stray_quotes`. Are units mixed? `units`.
- Is a number an error code or a reading? `code_search`, `code_verdicts` and `doubtful_codes`.
"""
