"""Reads cases with one version of Birdhouse: `python -P probe.py TREE CASES OUTCOMES`.

This script imports nothing from `tests`, and uses only what both the last release and the working tree have.
The `type` of an outcome is `result`, `refusal`, `crash` or `unknown option`. A result has `readings`, the
same without their times, and the codes of its `warnings`. The others have a `text`, which is not compared.
"""

import io
import json
import pickle
import sys
from contextlib import redirect_stderr, redirect_stdout
from functools import cache, partial
from pathlib import Path
from typing import NamedTuple
from unittest.mock import patch

if __name__ == "__main__":
    sys.path.insert(0, sys.argv[1])

import msgspec
from typer.main import get_command

from birdhouse import TableOptions, import_files
from birdhouse.cli.app import app
from gateway.imports.client.sorting import SortedReadings
from gateway.mapreduce.api.job_runs import run, source_of
from gateway.mapreduce.executors import local
from gateway.mapreduce.executors.limited import check_outcome
from gateway.observations.formats.decoder import Decoder
from gateway.observations.formats.documents import Malformed
from gateway.observations.formats.source import ESPHOME, READY_MADE, Source
from gateway.observations.readings import decode_reading
from underlay.diagnostics import collecting
from underlay.errors import BirdhouseError

FILE = "logger.csv"
ARRIVAL_S = 1_750_003_600.0
"""The gateway's clock: an hour after the times in the messages."""


class CommandFailed(Exception):
    """A command ended with an error message."""


class UnknownOption(Exception):
    """A case has an option that this version lacks."""


def look(content, options):
    Path(FILE).write_bytes(content)
    _settings(TableOptions, options)
    flags = [f"--{name.replace('_', '-')}={value}" for name, value in options.items()]
    output, errors = io.StringIO(), io.StringIO()
    with redirect_stdout(output), redirect_stderr(errors):
        try:
            _command().main(["data", "look", FILE, "--json", *flags])
        except SystemExit as end:
            if end.code:
                raise CommandFailed(errors.getvalue()) from None
    survey = json.loads(output.getvalue())
    readings = [
        [series[key] for key in ("device", "kind", "readings", "least", "most", "first_s", "last_s")]
        for series in survey["series"]
    ]
    if survey["events"]:
        readings.append([survey["events"][key] for key in ("rows", "devices", "first_s", "last_s")])
    readings += [[key, survey[key]] for key in ("missing", "texts", "left_out") if survey[key]]
    return readings, [diagnostic["code"] for diagnostic in survey["diagnostics"]]


@cache
def _command():
    return get_command(app)


def run_job(name, parameters, content, options):
    Path(FILE).write_bytes(content)
    with patch.object(local, "run_limited", _run_tasks_here):
        outcome = run(source_of(name, parameters, _settings(TableOptions, options)), "local", [FILE])
    readings = list(outcome.result.rows())
    if outcome.result.units:
        readings.append(outcome.result.units)
    return readings, [diagnostic.code for diagnostic in outcome.diagnostics]


def _run_tasks_here(task, orders, scratch, **_options):
    """Forking a process for each task would take most of the comparison's time."""
    outcomes = [task(order, scratch) for order in orders]
    for outcome in outcomes:
        check_outcome(outcome)
    return outcomes


def import_table(content, options):
    """What an import would send to the store."""
    Path(FILE).write_bytes(content)
    with patch.object(SortedReadings, "add") as add:
        import_files(FILE, table=_settings(TableOptions, options), dry_run=True)
    readings = []
    for call in add.call_args_list:
        _, columns = call.args
        readings += map(_reading, columns.observations())
    return readings, []


def decode(content, topic, source):
    sources = [_settings(Source, source)] if source else [*READY_MADE, *ESPHOME]
    observations = Decoder(sources).by_topic(topic, content, ARRIVAL_S, ARRIVAL_S)
    return list(map(_reading, observations)), []


def _settings(struct, options):
    unknown = set(options) - set(struct.__struct_fields__)
    if unknown:
        raise UnknownOption(", ".join(sorted(unknown)))
    return struct(**options)


class Reading(NamedTuple):
    device: str
    kind: str
    value: object
    """With its unit, unless that is the usual one of its kind."""
    time: float | str


def _reading(observation):
    # The readings of a batch arrive a millisecond apart.
    time = "arrival" if 0 <= observation.t_event - ARRIVAL_S < 1 else observation.t_event
    value = decode_reading(observation.kind, observation.payload)
    return Reading(observation.id.device, observation.kind, value, time)


READERS = {
    "data look": look,
    "job with times": partial(run_job, "hourly", {"kind": "*", "window": "1d"}),
    "job without times": partial(run_job, "percentiles", {"kind": "*"}),
    "job that counts rows": partial(run_job, "count", {}),
    "import": import_table,
    "message": decode,
}


def outcome_of(reader, content, settings):
    try:
        with collecting(lambda _: None) as reported:
            readings, codes = READERS[reader](content, **settings)
    except (BirdhouseError, CommandFailed, Malformed) as error:
        return {"type": "refusal", "text": str(error)}
    except UnknownOption as error:
        return {"type": "unknown option", "text": str(error)}
    except Exception as error:
        return {"type": "crash", "text": repr(error)}
    codes += [diagnostic.code for diagnostic in reported.diagnostics]
    untimed = [reading[:-1] if isinstance(reading, Reading) else reading for reading in readings]
    return {
        "type": "result",
        "readings": _as_json(readings),
        "untimed": _as_json(untimed),
        "warnings": sorted(set(codes)),
    }


def _as_json(readings):
    """As text, `1` and `true` differ, and NaN equals itself."""
    return sorted(msgspec.json.encode(reading, order="sorted").decode() for reading in readings)


def check_imports(tree):
    """An installed Birdhouse supplies any module that the tree lacks, which would hide differences."""
    packages = {path.parent.name for path in tree.glob("*/__init__.py")}
    for name, module in sys.modules.items():
        file = getattr(module, "__file__", None)
        if file and name.partition(".")[0] in packages and not Path(file).is_relative_to(tree):
            sys.exit(f"{name} was imported from {file}, and not from {tree}")


def main(tree, cases_file, outcomes_file):
    outcomes = [outcome_of(*case) for case in pickle.loads(cases_file.read_bytes())]
    check_imports(tree)
    outcomes_file.write_text(json.dumps(outcomes))


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
