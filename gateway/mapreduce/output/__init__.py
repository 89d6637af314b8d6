"""The result of a job: rows, file formats and warnings.

Start with `results`. `parquet` writes that format.

- Why is a result empty or doubtful? `diagnosis`. Are the values angles? `unnamed_directions`.
- Does the input mix series? `input_rules`. Which copies were left out? `copies`.
- Does the result depend on a year that the times lack? `assumed_year`.
- What did the tasks report? `task_diagnostics`, and `released_counters` for earlier releases.
"""
