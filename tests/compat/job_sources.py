"""Records jobs as a coordinator logs them: the text of ready-made jobs, and the pickles of `Job` objects."""

import msgspec

from gateway import mapreduce
from gateway.mapreduce.jobs import OF_TEXT, names, ready_made
from gateway.mapreduce.loading.objects import object_source

FILE = "job_sources.json"
READY_MADE = [name for name in names() if name not in OF_TEXT]
OBJECTS = {
    "functions": "Job(lambda r: [(r.kind, r.value)], lambda _, values: {'total': sum(values)})",
    "map": "Observations('temperature').map(lambda r: [(r.device, r.value)], lambda _, values: max(values))",
    "filter": "Observations('temperature').where(lambda r: r.value > 2).key('site').aggregate(n=Count())",
    "means": "Observations().key('kind').window('1h').aggregate(mean=Mean())",
    "statistics": "Observations('humidity').aggregate(a=Quantile(0.5), b=Variance(), c=Last(), d=MinMax())",
    "filling": "Observations('humidity').key('device').window('5min', fill='linear').aggregate(x=Mean())",
    "counter": "Observations('humidity').key('device').window('1h').aggregate(a=Increase(), b=Integral())",
    "nearest": "Observations('temperature', since='2024-05-01').key('device').join(Observations('humidity'))",
}


def source_of_object(name):
    """A job as a notebook submits it."""
    variables = {name: getattr(mapreduce, name) for name in mapreduce.__all__}
    return object_source(eval(OBJECTS[name], variables | {"__name__": "__main__"}), {})


def job_sources() -> bytes:
    """The content of `FILE`: each job's source, by its name."""
    sources = {name: ready_made(name) for name in READY_MADE}
    sources |= {f"object/{name}": source_of_object(name) for name in OBJECTS}
    return msgspec.json.format(msgspec.json.encode(sources)) + b"\n"
