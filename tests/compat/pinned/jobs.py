"""The jobs and queries whose answers are pinned."""

import re

from gateway.mapreduce import jobs as ready_made
from gateway.mapreduce.jobs.resample import METHODS, TIME_WEIGHTED
from tests.docs.manual import ROOT

READY_MADE = (
    *ready_made.names(),
    *(f"resample how={how} window=2h" for how in METHODS | TIME_WEIGHTED),
    "resample kind=Rain fill=linear window=30min",
    "hourly value=wind window=1d",
    "hourly kind=power",
    "count by=kind",
    "count by=scientificName sum=count window=1d",
    "nearest right=rain",
)
"""Each is a name and its parameters."""

QUERIES = (
    "select device, kind, count(*) as n, max(value) as top from readings group by all order by all",
    "select kind, max(value) from readings group by all order by all",
    "from readings order by all",
    "select time::date, sum(value) from readings where kind = 'rain' group by all order by all",
    "select count(*) from readings where kind = 'temperature' and value < 0",
    "select median(temperature) from source",
    "select count(*) from source",
    "from source order by all",
)

MAPPERS = {
    "counts records": "[('records', 1)]",
    "counts kinds": "[(record.kind, 1)]",
    "counts fields": "[(','.join(sorted(record.fields)), 1)]",
    "sums a kind": "[(record.device, record.value or 0)] if record.kind == 'rain' else []",
    "sums a loosely spelled kind": "[('wet', record.value or 0)] if record.kind == 'Rain' else []",
    "sums a column": "[(record.device, record.fields['wind'] or 0)]",
    "sums temperatures": "[(record.device, record.value or 0)] if record.kind == 'temperature' else []",
}
"""What the mapper of a user's job returns. The job declares nothing."""
DECLARATIONS = {
    "counts records": 'records="readings"',
    "counts kinds": 'records="readings"',
    "counts fields": 'records="readings"',
    "sums a kind": 'kinds=["rain"]',
    "sums a loosely spelled kind": 'kinds=["Rain"]',
    "sums a column": 'records="rows", columns=["wind"]',
    "sums temperatures": 'kinds=["temperature"]',
}
"""Each mapper also runs with this."""


def job_files():
    """The text of each job file, by its origin."""
    texts = {}
    for page in sorted((ROOT / "docs").rglob("*.md")):
        blocks = re.findall(r"```python.*?\n(.*?)```", page.read_text(encoding="utf-8"), re.DOTALL)
        jobs = [block for block in blocks if re.search(r"(?m)^job = ", block)]
        texts |= {f"{page.stem} {number}": text for number, text in enumerate(jobs, start=1)}
    for path in [ROOT / "examples/mean_and_median.py", *sorted(ROOT.glob("examples/jobs/*.py"))]:
        texts[path.name] = path.read_text(encoding="utf-8")
    for name, pairs in MAPPERS.items():
        start = f"from birdhouse import Job\n\njob = Job(lambda record: {pairs}, lambda _, each: sum(each)"
        texts[name] = f"{start})\n"
        texts[f"{name}, declared"] = f"{start}, {DECLARATIONS[name]})\n"
    return texts
