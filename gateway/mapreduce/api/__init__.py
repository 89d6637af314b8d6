"""Runs jobs and SQL and saves their results, for `birdhouse job` and `birdhouse.query`."""
