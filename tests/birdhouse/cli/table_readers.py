"""The commands that read tables, each counting the rows of the folder `logs`."""

import json

from tests.launcher import invoke

COUNT = ["--format", "csv", "--device", "box"]
READERS = {
    "built-in job": ["job", "run", "count", "--set", "by=", *COUNT, "--input"],
    "job with functions": ["job", "run", "count.py", *COUNT, "--input"],
    "readings": ["job", "sql", "select count(*) from readings", *COUNT, "--input"],
    "source": ["job", "sql", "select count(*) from source", *COUNT, "--input"],
    "import": ["import", "--dry-run", "--json", "--device", "box"],
}
COUNT_JOB = """
from birdhouse import Job
job = Job(lambda record: [(record.device, 1)], lambda _, ones: sum(ones), {})
"""


def read(reader, *options):
    return invoke([*READERS[reader], "logs", *options])


def count_in(result):
    assert result.exit_code == 0, result.output
    if result.stdout.startswith("{"):
        return json.loads(result.stdout)["readings"]
    return int(result.stdout.split()[-1].split(",")[-1])
