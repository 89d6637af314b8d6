"""Ready-made jobs. Each module is an ordinary job file and is read as text.

The first line of its docstring is the description that users see.

The text travels over the simulated network, so any edit changes an experiment's bytes and timing, and with
them the replay of stored runs. Edit a job only to change what it does.
"""

from __future__ import annotations

import ast
from importlib.resources import files

from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.model.job import JobSource, Plain
from underlay.errors import suggestion

WINDOWED = ("count", "hourly", "motion", "percentiles", "resample")
"""The jobs that have the parameter `timezone`."""
OF_TEXT = ("index", "wordcount")
"""The jobs that read lines of text, which only files have."""


def names() -> tuple[str, ...]:
    """Return the names of all ready-made jobs, sorted."""
    file_names = (path.name for path in files(__name__).iterdir() if path.name.endswith(".py"))
    return tuple(sorted(name.removesuffix(".py") for name in file_names if not name.startswith("_")))


def ready_made(name: str, parameters: dict[str, Plain] | None = None) -> JobSource:
    """Return a ready-made job. Raises JobFailed for an unknown name."""
    if name not in names():
        raise JobFailed(f"there is no ready-made job {name!r} ({suggestion(name, names())})")
    text = files(__name__).joinpath(f"{name}.py").read_text(encoding="utf-8")
    return JobSource(name, f"{name}.py", text, parameters or {})


def is_ready_made(source: JobSource) -> bool:
    """Whether a job has the text of a ready-made one. A user's job may have the same name."""
    return source.name in names() and source.text == ready_made(source.name).text


def needs_files(source: JobSource) -> bool:
    """Whether this is a ready-made job that cannot read the store. A user's job may have the same name."""
    return source.name in OF_TEXT and source.text.startswith(ready_made(source.name).text)


def parameters_of(name: str) -> dict[str, Plain]:
    """Return a job's parameters with their defaults."""
    defaults: dict[str, Plain] = {}
    for node in ast.parse(ready_made(name).text).body:
        if isinstance(node, ast.FunctionDef) and node.name == "job":
            for argument, default in zip(node.args.args, node.args.defaults, strict=True):
                defaults[argument.arg] = ast.literal_eval(default)
    return defaults


def about(name: str) -> str:
    """Return a job's one-line description."""
    docstring = ast.get_docstring(ast.parse(ready_made(name).text)) or ""
    return docstring.partition("\n")[0].rstrip(".")


def descriptions() -> dict[str, str]:
    """Return the description of each job, by name."""
    return {name: about(name) for name in names()}
