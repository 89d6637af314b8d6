"""The commands that analyse sensor data.

- Where is `birdhouse data`? `data`, which prints `data_tables`.
- Where is `birdhouse job`? `job`, with `several_inputs` and `other_percentiles`. It prints `job_tables`.
"""
