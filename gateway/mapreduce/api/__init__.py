"""Runs jobs and SQL and saves their results, for `birdhouse job` and `birdhouse.query`.

Start with `job_runs` for a job, or `job_sql` for a query. `job_plans` explains a job without running it.
`job_outputs` saves a result, and `job_frames` converts from and to DataFrames.
`job_probes` checks a doubtful result with a second job.
"""
