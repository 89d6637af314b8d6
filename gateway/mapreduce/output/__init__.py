"""The result of a job: rows, file formats and warnings.

Start with `results`. `parts` keeps a large one on disk, and `parquet` writes that format.

- Why is a result empty or doubtful? `diagnosis`, and on a gateway `empty_input`.
- Does a column exist? `unknown_names`.
- Does the input mix series? `input_rules`. Which copies were left out? `copies`.
- Does it have error codes? `codes`.
- What did the tasks report? `task_diagnostics`, and `stored_counters` for old job logs.
"""
