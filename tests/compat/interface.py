"""Describes the public interface as facts, one per line, and finds the facts that a change breaks.

Most facts are offers: a name, a flag, a key or a default exists. An offer must stay. A fact of the form
`SUBJECT requires WHAT` is a demand on the caller: a released subject must not gain one.
"""

import importlib
import inspect
import json
import re
import shutil
import subprocess
import sys
import tempfile
from contextlib import chdir
from pathlib import Path
from unittest.mock import MagicMock

import typer.main

import birdhouse as api
from birdhouse.cli.app import app
from gateway.ingest.http.app import make_app
from tests.compat.removed import REMOVED
from tests.launcher import invoke

INPUTS = Path(__file__).with_name("inputs")
RELEASED = Path(__file__).with_name("released")
LAST_INTERFACE = Path(__file__).with_name("last_release")
REQUIRES = " requires "
MODULES = {
    "topologies": ("", ".metrics", ".kv_service"),
    "gateway": (".mapreduce",),
    "kv": (".client", ".client.outside"),
    "underlay": (
        ".aggregates", ".errors", ".faults", ".link", ".messages", ".node", ".simulation", ".store", ".trace",
    ),
}  # fmt: skip
"""The stable import paths beside `birdhouse`. Only their names in `python_names.txt` are public."""
LAB_NAMES = {
    "birdhouse.labs.calls": ("Call", "CallTrial"),
    "birdhouse.labs.explanation": ("Sent", "chain_to"),
    "birdhouse.labs.search": ("Lab",),
    "birdhouse.labs.trial": ("Event", "Failure", "Trial", "load_solution"),
}
"""What the labs' kits import. Students and teachers keep copies of those."""
PACKAGES = (*MODULES, "edge", "birdhouse")
JSON_COMMANDS = (
    "doctor",
    "check garden.toml",
    "check garden.toml --set links.radio.rate_kbps=0.5",  # fills the list of warnings
    *(f"list {topic}" for topic in ("architectures", "profiles", "shapes", "devices", "faults", "examples")),
    # Some recorded keys are data, such as the name of a link that lost a frame. They need the same run.
    "run garden.toml -a star --fabric simulation --out run",
    "compare garden.toml --fabric simulation --out comparison",
    "diff run comparison/gossip",
    "routes explain garden.toml @observation.json",
    "job explain hourly --input readings.csv",
)
STUDY_COMMANDS = (
    "campaign flaky.toml --seeds 4 --workers 1 --no-report --out campaign",
    "lifetime years.toml --workers 1 --no-report --out lifetime",
    "run walk.toml -a star --fabric simulation --no-report --out run",
    "data look readings.csv",
)
JOBS = ("typed.py --set below=3", "raw.py", "hourly", "devices", "gaps", "percentiles")
BOUNDS = ("minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "minItems", "maxItems", "pattern")


def broken(released, current):
    """The offers that are gone and the demands that are new, as sentences."""
    released, current = set(released), set(current)
    gone = [f"gone: {fact}" for fact in released - current if REQUIRES not in fact]
    new = [f"new: {fact}" for fact in current - released if fact.partition(REQUIRES)[0] in released]
    return sorted(gone + [each for each in new if not _is_looser_bound(each.removeprefix("new: "), released)])


def _is_looser_bound(fact, released):
    """A lower minimum or a higher maximum accepts every value that a release accepted."""
    key, has_pattern, pattern = fact.partition(f"{REQUIRES}pattern ")
    if has_pattern:  # It restricts only text, so it is harmless where a release took no free text.
        if f"{key} accepts string" not in released:
            return True
        start = key + has_pattern
        patterns = [old.removeprefix(start) for old in released if old.startswith(start)]
        return bool(patterns) and all(_only_adds_alternatives(pattern, old) for old in patterns)
    for name, loosest in (("minimum", min), ("maximum", max)):
        start, found, bound = fact.partition(f"{REQUIRES}{name} ")
        if found:
            old = [
                float(each.removeprefix(start + found)) for each in released if each.startswith(start + found)
            ]
            return bool(old) and float(bound) == loosest(float(bound), *old)
    return False


def _only_adds_alternatives(pattern, old):
    """Whether the pattern is the old one with further words to choose from, as `(y|d|w)` is to `(d|w)`."""
    for word in set(re.findall("[a-z]+", pattern)) - set(re.findall("[a-z]+", old)):
        pattern = re.sub(rf"(?<=[(|]){word}\|", "", pattern)
    return pattern == old


def released(part):
    """The facts of the last release, without those that were removed on purpose."""
    facts = (LAST_INTERFACE / f"{part}.txt").read_text(encoding="utf-8").splitlines()
    return [fact for fact in facts if not any(re.search(pattern, fact) for pattern in REMOVED)]


def python_names():
    for path in (package + module for package, modules in MODULES.items() for module in modules):
        yield from _names_in(path, importlib.import_module(path))


def public_names():
    yield from _names_in("birdhouse", api)
    yield from _names_in("birdhouse.kv", api.kv)


def lab_names():
    for path, names in LAB_NAMES.items():
        yield from _names_in(path, importlib.import_module(path), names)


def _names_in(path, module, names=None):
    own = [name for name, it in vars(module).items() if getattr(it, "__module__", "") == module.__name__]
    for name in names or _public(getattr(module, "__all__", own)):
        value = getattr(module, name)
        yield from signature(f"{path}.{name}", value)
        for base in getattr(value, "__mro__", ()):
            if base.__module__.partition(".")[0] in PACKAGES:
                for member in _public(vars(base)):
                    yield from signature(f"{path}.{name}.{member}", getattr(value, member))


def signature(name, value):
    yield name
    try:
        parameters = inspect.signature(value).parameters.values()
    except (TypeError, ValueError):  # a field, a constant, or a built-in constructor
        return
    for position, each in enumerate(parameters):
        if each.name == "self" or each.kind in (each.VAR_POSITIONAL, each.VAR_KEYWORD):
            continue
        yield f"{name} takes {each.name}" + ("" if each.kind == each.KEYWORD_ONLY else f" at {position}")
        if each.default is each.empty:
            yield f"{name}{REQUIRES}{each.name}"
        elif isinstance(each.default, int | float | str | None):
            yield f"{name} defaults {each.name} to {each.default!r}"


def commands(path=(), command=None):
    command = command or typer.main.get_command(app)
    name = " ".join(("birdhouse", *path))
    shown = birdhouse(*path, "--help")
    yield name
    for position, argument in enumerate(p for p in command.params if p.param_type_name == "argument"):
        yield f"{name} takes argument {position}"
        if argument.required:
            yield f"{name}{REQUIRES}argument {position}"
    for option in (p for p in command.params if p.param_type_name == "option"):
        flags = [flag for flag in (*option.opts, *option.secondary_opts) if flag in shown]
        yield from (f"{name} takes {flag}" for flag in flags)
        if flags:
            long_flag = next(flag for flag in flags if flag.startswith("--"))
            yield from _option(f"{name} {long_flag}", option)
        if option.required:
            yield f"{name}{REQUIRES}{option.opts[0]}"
    for word, subcommand in getattr(command, "commands", {}).items():
        yield from commands((*path, word), subcommand)


def _option(name, option):
    yield f"{name} is a switch" if option.is_flag else f"{name} takes a value"
    yield from (f"{name} accepts {choice}" for choice in option.type_descriptor.choices or ())
    if option.multiple:
        yield f"{name} can be repeated"
    if option.envvar:
        yield f"{name} reads {option.envvar}"
    if isinstance(option.default, int | float | str | Path):
        yield f"{name} defaults to {option.default}"


def spec_keys():
    root = json.loads(subprocess.check_output([sys.executable, "-m", "topologies.spec.schema"]))

    def walk(name, schema):
        if "$ref" in schema:
            schema = root["$defs"][schema["$ref"].rpartition("/")[2]]
        yield name
        if "type" in schema:
            yield f"{name} accepts {schema['type']}"
        yield from (f"{name} accepts {value!r}" for value in schema.get("enum", ()))
        yield from (f"{name}{REQUIRES}{key}" for key in schema.get("required", ()))
        yield from (f"{name}{REQUIRES}{key} {schema[key]}" for key in BOUNDS if key in schema)
        for alternative in schema.get("anyOf", ()):
            yield from walk(name, alternative)
        for key, value in schema.get("properties", {}).items():
            yield from walk(f"{name}.{key}", value)
        for key in ("items", "additionalProperties"):
            if isinstance(schema.get(key), dict):
                yield from walk(f"{name}.*", schema[key])

    return walk("spec", root)


def http_routes():
    for path, methods in make_app(MagicMock(), MagicMock(), MagicMock()).openapi()["paths"].items():
        for method, operation in methods.items():
            yield (name := f"{method.upper()} {path}")
            for parameter in operation.get("parameters", ()):
                yield f"{name} takes {parameter['in']} {parameter['name']}"
                if parameter.get("required"):
                    yield f"{name}{REQUIRES}{parameter['name']}"


def outputs():
    """The keys of `--json`, of a run folder's files and of its trace, and the exact results of jobs."""
    facts = []
    with tempfile.TemporaryDirectory() as folder, chdir(shutil.copytree(INPUTS, Path(folder, "inputs"))):
        for command in JSON_COMMANDS:
            printed = birdhouse(*command.split(), "--json", codes=(0, 1, 2) if command == "doctor" else (0,))
            facts += keys(" ".join(command.split()[:2]) + ": ", json.loads(printed))
        for file in Path("comparison").rglob("*.json"):
            facts += keys(f"{file.name}: ", json.loads(file.read_text()))
        for file in Path("comparison").rglob("trace.jsonl"):
            for record in map(json.loads, file.read_text().splitlines()):
                facts += (f"trace.jsonl: {record['event']}.{key}" for key in record)
        for job in JOBS:
            rows = birdhouse("job", "run", *job.split(), "--input", "readings.csv", "--format", "csv")
            facts.append(f"job run {job}: {rows!r}")
    return facts


def study_outputs():
    """The keys of `--json` and of the files, for studies, a run with motion, and `data look`."""
    facts = []
    with tempfile.TemporaryDirectory() as folder, chdir(shutil.copytree(INPUTS, Path(folder, "inputs"))):
        for command in STUDY_COMMANDS:
            name = command.split()[0]
            facts += keys(f"{name}: ", json.loads(birdhouse(*command.split(), "--json", codes=(0, 3))))
            for file in Path(name).glob("*.json"):
                facts += keys(f"{name}/{file.name}: ", json.loads(file.read_text()))
            for file in Path(name).glob("*.csv"):
                columns = file.read_text().partition("\n")[0].split(",")
                facts += (f"{name}/{file.name}: {column}" for column in columns)
    return facts


def protocol_outputs():
    """The keys and columns of a comparison with a user's protocol and with clients, and the keys of `why`."""
    with tempfile.TemporaryDirectory() as folder, chdir(shutil.copytree(INPUTS, Path(folder, "inputs"))):
        rows = api.compare("meadow.toml", fabric="simulation", out="meadow", report=False).table()
        facts = [f"table: {column}" for row in rows for column in row]
        for run in (Path("meadow", row["architecture"]) for row in rows):
            facts += keys("why: ", json.loads(birdhouse("why", run, "--json")))
            for file in run.glob("*.json"):
                facts += keys(f"{file.name}: ", json.loads(file.read_text()))
    return facts


def kv_test_outputs():
    """The files of a `kv test` folder, their keys, and the values on which a grader relies."""
    with tempfile.TemporaryDirectory() as scratch:
        folder = Path(scratch, "test")
        options = ("--stage", "partitions", "--duration", 0.1, "--out", folder, "--json")
        printed = birdhouse(
            "kv", "test", *options, "--", sys.executable, INPUTS / "wrong_store.py", codes=(3,)
        )
        result = json.loads((folder / "result.json").read_text())
        assert json.loads(printed) == result
        calls = list(map(json.loads, (folder / "partitions/calls.jsonl").read_text().splitlines()))
        facts = [f"has {path.relative_to(folder)}" for path in folder.rglob("*")]
    facts += (f"result.json: .{key} = {result[key]}" for key in ("format", "verdict", "exit_code"))
    # Real processes do not repeat exactly, so a value may be null in one test and not in the next.
    shapes = (*keys("result.json: ", result), *keys("calls.jsonl: ", calls))
    return facts + [fact for fact in shapes if " is " not in fact]


def keys(name, value):
    """The paths of a JSON document, with the kind of each value that is not null."""
    if isinstance(value, dict):
        for key, item in value.items():
            yield f"{name}.{key}"
            yield from keys(f"{name}.{key}", item)
    elif isinstance(value, list):
        for item in value:
            yield from keys(f"{name}[]", item)
    elif value is not None:
        yield f"{name} is {'number' if type(value) in (int, float) else type(value).__name__}"


def birdhouse(*arguments, codes=(0,)):
    result = invoke(list(map(str, arguments)), catch_exceptions=False)
    assert result.exit_code in codes, result.output
    return result.stdout


def _public(names):
    return [name for name in names if not name.startswith("_")]


PARTS = {
    part.__name__: part
    for part in (
        python_names,
        public_names,
        lab_names,
        commands,
        spec_keys,
        http_routes,
        outputs,
        study_outputs,
        protocol_outputs,
        kv_test_outputs,
    )
}
