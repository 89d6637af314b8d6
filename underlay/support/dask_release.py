"""Keeps Birdhouse's tasks from harming a Dask process that has another release, or none.

A worker exits for good if it cannot unpickle a task, which happens when a module is missing. So Dask itself
unpickles only `eval` and plain data here. That works in any Python, and whatever fails afterwards is the
ordinary error of a call.
"""

from __future__ import annotations

import pickle
from collections.abc import Sequence
from functools import cache
from typing import Any, NamedTuple

_DESCRIBE = """
def describe(modules):
    import importlib, importlib.metadata, pathlib

    release = ""
    try:
        import tomllib, underlay

        # A clone may be on the import path without being the installed release.
        file = pathlib.Path(underlay.__file__).parents[1] / "pyproject.toml"
        project = tomllib.loads(file.read_text("utf-8")).get("project", {}) if file.is_file() else {}
        if project.get("name") == "birdhouse":
            release = project["version"]
        else:
            release = importlib.metadata.version("birdhouse")
        for module in modules:
            importlib.import_module(module)
    except Exception as error:
        return release, str(error)
    return release, ""
"""


class Installation(NamedTuple):
    """What a process has installed."""

    release: str
    """Empty without Birdhouse."""
    import_error: str

    def problem(self) -> str:
        """Why it cannot run the tasks of this process, or an empty string."""
        own = own_installation()
        if self.release != own.release:
            return f"has Birdhouse {self.release}" if self.release else "has no Birdhouse"
        if self.import_error:
            return f"cannot import a module: {self.import_error}"
        return ""


def probe(modules: Sequence[str]) -> tuple[str, dict[str, Any]]:
    """The arguments with which `eval` imports some modules, and returns the fields of an `Installation`."""
    return "exec(code) or describe(modules)", {"code": _DESCRIBE, "modules": list(modules)}


@cache
def own_installation() -> Installation:
    return Installation(*eval(*probe(())))


def guarded(call: bytes, inputs: Sequence[object]) -> tuple[str, dict[str, Any]]:
    """The arguments with which `eval` makes a pickled call. It raises ImportError in another release.

    This protects the workers that join after the cluster was checked.
    """
    code = f"__import__('importlib').import_module({__name__!r}).run_call(sender, call, inputs)"
    return code, {"sender": list(own_installation()), "call": call, "inputs": list(inputs)}


def run_call(sender: Sequence[str], call: bytes, inputs: Sequence[object]) -> Any:
    """The worker's side of `guarded`."""
    problem = Installation(*sender).problem()
    if problem:
        raise ImportError(f"the client {problem}")
    return pickle.loads(call)(*inputs)
