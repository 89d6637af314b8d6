"""Runs every job and query over a table, and writes a line for each answer."""

import json
from collections import defaultdict
from contextlib import chdir
from functools import partial
from hashlib import sha256
from pathlib import Path

from birdhouse import TableOptions, import_files
from gateway.cluster.client import client_of
from gateway.mapreduce.api.job_runs import run, source_of
from gateway.sql.job_sql import run_sql
from gateway.storage.import_records.tables import REMAINDER_KIND
from tests.compat.pinned.jobs import QUERIES, READY_MADE, job_files
from tests.compat.pinned.tables import TABLES
from tests.gateway.service.served import served
from underlay.errors import BirdhouseError
from underlay.security.credentials import Role

SHOWN_MAX = 100
"""A longer result is cut, and gets a digest."""


def answers_file(table):
    return Path(__file__).parent / "answers" / f"{table}.txt"


def answers_for(table, folder):
    """The text of `answers_file`. The routes that give the same answer share a line."""
    with chdir(folder), served(folder / "service") as service:
        for name, text in TABLES[table].items():
            Path(name).write_text(text, encoding="utf-8")
        paths = list(map(Path, TABLES[table]))
        routes = {"file": (paths, "")}
        if table != "prose":
            import_files(paths, service.folder)
            client = client_of(service.folder, Role.ADMIN)
            routes |= {"store": ([], client), "export": ([_exported(client)], "")}
        lines = []
        for name, ask in _questions().items():
            routes_by_answer = defaultdict(list)
            for route, (inputs, at) in routes.items():
                routes_by_answer[_answer(partial(ask, inputs, at))].append(route)
            lines.append(name)
            lines += (f"  {', '.join(alike)}: {answer}" for answer, alike in routes_by_answer.items())
    return "".join(f"{line}\n" for line in lines)


def _exported(client):
    names = []
    start = 0
    while start is not None:
        page = json.loads(client.request("GET", f"/api/v1/series?start={start}"))
        names += [(series["device"], series["kind"]) for series in page["series"]]
        start = page["next"]
    path = Path("export.jsonl")
    with path.open("wb") as file:
        for device, kind in sorted(names):
            if kind != REMAINDER_KIND:
                file.write(
                    client.request("GET", f"/api/v1/devices/{device}/{kind}/observations?format=ndjson")
                )
    return path


def _questions():
    """Functions of the input files and a gateway, of which one is empty."""
    questions = {query: partial(_query, query) for query in QUERIES}
    for line in READY_MADE:
        name, *settings = line.split()
        questions[line] = partial(_job, name, dict(setting.split("=") for setting in settings))
    for number, (name, text) in enumerate(job_files().items()):
        path = Path(f"job{number}.py")
        path.write_text(text, encoding="utf-8")
        questions[name] = partial(_job, path, {})
    return questions


def _query(query, inputs, at):
    return run_sql(query, inputs, TableOptions(), at=at)


def _job(job, parameters, inputs, at):
    return run(source_of(job, parameters), "birdhouse" if at else "local", inputs, at=at)


def _answer(ask):
    try:
        result = ask().result
    except BirdhouseError:
        return "refused"
    table = result.table()
    if not table.rows:
        return "no rows"
    headings = [f"{name} ({result.units[name]})" if name in result.units else name for name in table.columns]
    text = json.dumps([headings, *table.rows], ensure_ascii=False, separators=(",", ":"), default=str)
    if len(text) <= SHOWN_MAX:
        return text
    return f"{text[:SHOWN_MAX]}... {len(table.rows)} rows, {sha256(text.encode()).hexdigest()[:12]}"
