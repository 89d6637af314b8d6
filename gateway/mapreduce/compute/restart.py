"""Lets a map task start again with a variant of its job.

A job is compiled before its input is read, so it may rest on an assumption that the input refutes. The code
that notices this raises `RestartWithJob`. The map task then discards its attempt, and reads the split again
with the given job. It does that at most once, so the variant must suit any input.
"""

from __future__ import annotations

from gateway.mapreduce.model.job import Job


class RestartWithJob(Exception):
    """Asks the map task to read its split again with `job`."""

    def __init__(self, job: Job) -> None:
        super().__init__()
        self.job = job
