"""The ways to ask a question. Each compares its answer with the model's."""

import json
from collections import Counter
from dataclasses import replace
from datetime import datetime

import birdhouse
from tests.launcher import invoke
from tests.matrix import model
from tests.matrix.model import Question
from tests.matrix.sources import Data, file_options
from tests.matrix.tables import EVENT_FIELDS
from tests.waiting import until

JOB_FILES = {
    "hourly": """
from birdhouse import Count, Max, Mean, Min, Observations, TableOptions
readings = Observations({kind!r}, table=TableOptions(**{options!r})).key("device", "kind")
job = readings.window({window!r}, timezone={timezone!r}).aggregate(
    n=("value", Count()), mean=Mean(), min=Min(), max=Max()
)
""",
    "count": """
from birdhouse import Count, Observations, TableOptions
events = Observations({kind!r}, table=TableOptions(**{options!r})).key(*{by!r}.split(","))
job = events.window({window!r}, timezone={timezone!r}).aggregate(n=Count())
""",
}
"""Over HTTP, only a job file can give the options of a table."""


def check_command_line(data: Data, question: Question) -> None:
    name, parameters = _ready_made(question)
    settings = [f"--set={key}={value}" for key, value in parameters.items()]
    _assert_aggregates(_command(data, question, "run", name, *settings), question)


def check_python(data: Data, question: Question) -> None:
    result = _query(data, question, *_ready_made(question))
    _assert_aggregates([row.values() for row in result.rows], question)
    assert result.kind_units == model.units(question)


def check_http(data: Data, question: Question) -> None:
    name, parameters = _ready_made(question)
    parameters["timezone"] = question.table.zone.key
    request = {"name": name, "parameters": parameters | question.bounds}
    if data.files:
        source = JOB_FILES[name].format(options=file_options(question.table), **parameters)
        request = {"source": source, "parameters": question.bounds, "paths": data.files}

    def call(path, body=None):
        return json.loads(data.service().request(f"/api/v1/jobs{path}", body))

    job_id = call("", json.dumps(request).encode())["id"]
    until(lambda: call(f"/{job_id}")["state"] in ("done", "failed"), pause_s=0.1)
    result = call(f"/{job_id}/result")
    _assert_aggregates(result["rows"], question)
    assert result["kind_units"] == model.units(question)


def check_sql_readings(data: Data, question: Question) -> None:
    columns = EVENT_FIELDS if question.table.has_events else ["value"]
    query = f"select device, kind, epoch(time), {_quoted(columns)} from readings where {columns[0]} notnull"
    if question.kind != "*":
        query += f" and kind = '{question.kind}'"
    _assert_rows(_sql(data, question, query), model.records(question))


def check_sql_source(data: Data, question: Question) -> None:
    table, question = question.table, replace(question, kind="*")
    condition = "true"
    if data.has_headings:
        columns = f'epoch("{table.time_heading}"), {_quoted(table.headings)}'
        expected = model.cells(question)
    elif table.has_events:
        columns = f"device, kind, epoch(t_event), {_quoted(EVENT_FIELDS)}"
        expected = model.records(question)
    else:  # a message's value has no heading, and `readings` checks it
        columns = "device, kind, epoch(t_event)"
        expected = [record[:3] for record in model.records(question)]
        if table.shape == "long":
            condition = "value notnull"  # a row without a value is imported, but never sent
    _assert_rows(_sql(data, question, f"select {columns} from source where {condition}"), expected)


def check_mapper(data: Data, question: Question) -> None:
    def reading(record):
        if record.value is not None:
            yield json.dumps([record.device, record.kind, record.t_event, record.value]), 1

    def event(record):
        cells = [record.fields["Species"], record.fields["Tag ID"], record.fields.get("Confidence")]
        yield json.dumps([record.device, record.kind, record.t_event, *cells]), 1

    mapper, declared = reading, {"records": "readings", "units": "convert"}
    if question.table.has_events:
        mapper, declared = event, {"records": "rows", "columns": ["Species", "Tag ID", "Confidence"]}
    job = birdhouse.Observations(question.kind, **declared).map(mapper, lambda key, ones: sum(ones))
    records = []
    for row in _query(data, question, job).rows:
        key, count = row.values()
        records += [json.loads(key)] * count
    _assert_rows(records, model.records(question))


INTERFACES = {
    "command line": check_command_line,
    "Python": check_python,
    "HTTP API": check_http,
    "SQL on readings": check_sql_readings,
    "SQL on source": check_sql_source,
    "mapper": check_mapper,
}


def _ready_made(question):
    parameters = {"kind": question.kind, "window": question.window}
    if question.table.has_events:
        return "count", parameters | {"by": ",".join(["device", *EVENT_FIELDS])}
    return "hourly", parameters


def _options(data, question):
    return {"timezone": question.table.zone.key} if data.is_stored else file_options(question.table)


def _command(data, question, *arguments):
    inputs = [f"--input={name}" for name in data.files] or [f"--dir={data.service().folder}"]
    options = [f"--{name}={value}" for name, value in (_options(data, question) | question.bounds).items()]
    command = ["job", *arguments, *inputs, *options, "--format=jsonl"]
    result = invoke(command, catch_exceptions=False)
    assert result.exit_code == 0, result.stderr
    return [json.loads(line).values() for line in result.stdout.splitlines()]


def _query(data, question, job, parameters=None):
    target = data.service().folder if data.is_stored else data.files or data.frame
    options = birdhouse.TableOptions(**_options(data, question))
    return birdhouse.query(job, target, parameters=parameters, table=options, **question.bounds)


def _sql(data, question, query):
    if data.files:
        return _command(data, question, "sql", query)
    return [row.values() for row in _query(data, question, query).rows]


def _quoted(headings):
    return ", ".join(f'"{heading}"' for heading in headings)


def _assert_aggregates(rows, question):
    window_at = -2 if question.table.has_events else 2
    rows = [list(row) for row in rows]
    for row in rows:
        row[window_at] = datetime.fromisoformat(str(row[window_at])).timestamp()
    _assert_rows(rows, model.aggregates(question))


def _assert_rows(rows, expected_rows):
    """The order does not matter, but the number of equal rows does. `77` equals `77.0`, but not `"77"`."""
    assert expected_rows
    actual, expected = Counter(map(tuple, rows)), Counter(expected_rows)
    missing, extra = list((expected - actual).elements()), list((actual - expected).elements())
    assert actual == expected, (
        f"{len(missing)} rows are missing: {missing[:3]}; {len(extra)} are extra: {extra[:3]}"
    )
