"""Runs jobs and saves their results, for `birdhouse job` and `birdhouse.query`.

Start with `job_runs`. `job_plans` explains a job without running it.
`job_outputs` saves a result, and `job_frames` converts from and to DataFrames.
"""
