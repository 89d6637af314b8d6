"""Wraps a `Job` from a script or a notebook in a job file, which is what executors take.

The job travels as a pickle in a parameter. Its functions may have no source text, so the file lists their
names and strings for `job_text`.
"""

from __future__ import annotations

import pickle
import sys
import zlib
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterator
from functools import partial
from io import BytesIO
from operator import attrgetter
from pathlib import Path
from types import CodeType, FunctionType, ModuleType
from typing import Any

import cloudpickle

from gateway.mapreduce.data.bad_rows_limit import BAD_ROWS_PARAMETER
from gateway.mapreduce.data.errors import OBJECT_FILE
from gateway.mapreduce.inputs.bounds import BOUNDS
from gateway.mapreduce.loading.job_modules import Attachment, attach, folder_on_path, modules_in
from gateway.mapreduce.loading.job_text import NAME_LENGTH_MAX
from gateway.mapreduce.loading.usage import named_by
from gateway.mapreduce.model import query
from gateway.mapreduce.model.job import SAME_INSTANT_PARAMETER, UNIT_PARAMETER, Job, JobSource, Plain
from underlay.errors import InputError

_PYTHON = f"{sys.version_info.major}.{sys.version_info.minor}"
_OWN_MODULES = ("gateway.", "underlay.", "cloudpickle.", "copyreg", "msgspec")
_NAMES_MAX = 200
_GETTERS = {**query.ATTRIBUTES, "timed": query.TIMED}
"""Tasks recognize these by identity, so they must not be copied."""
_GETTER_NAMES = {getter: name for name, getter in _GETTERS.items()}


def object_source(given: Job, parameters: dict[str, Plain]) -> JobSource:
    """The job file that loads a copy of this job. Raises InputError."""
    for name in parameters:
        if name not in (*BOUNDS, SAME_INSTANT_PARAMETER, BAD_ROWS_PARAMETER) and not name.startswith(
            UNIT_PARAMETER
        ):
            raise InputError(f"a Job object has no parameter {name!r}", key="parameters")
    data = BytesIO()
    pickler = _Pickler(data)
    try:
        pickler.dump(given)
    except (pickle.PicklingError, TypeError) as error:
        hint = "its functions must not refer to an open file, a connection or a lock"
        raise InputError(f"cannot be sent to workers: {error}", key="job", hint=hint) from error
    wanted = named_by(given)  # the gateway looks these names up in its catalogue, and cannot read the pickle
    strings = sorted({*wanted.kind_names, *wanted.columns, *pickler.strings})
    attributes = ", ".join(f"record.{name}" for name in sorted(pickler.names) if name.isidentifier())
    text = f"from {__name__} import job\nwords = lambda record: [{strings!r}, {attributes}]\n"
    attachment = _modules_beside_caller(pickler.modules)
    if attachment.modules:
        text += "from functools import partial\njob = partial(job, importer=__import__)\n"
        text = attach(text, attachment)
    pickled = b64encode(zlib.compress(data.getvalue())).decode()
    return JobSource("query", OBJECT_FILE, text, {**parameters, "pickled": pickled, "python": _PYTHON})


def job(pickled: str, python: str, importer: Callable[..., ModuleType] = __import__) -> Any:
    if python != _PYTHON:  # another version's bytecode would crash the interpreter
        raise ValueError(f"the job was built with Python {python}, but this is {_PYTHON}; use a job file")
    return _Unpickler(BytesIO(zlib.decompress(b64decode(pickled))), importer).load()


def _modules_beside_caller(names: set[str]) -> Attachment:
    """The modules that came from the script's folder, or from a notebook's working directory."""
    script = getattr(sys.modules["__main__"], "__file__", None)
    folder = Path(script).resolve().parent if script else Path.cwd()
    local_names = [name for name in sorted(names - {"__main__"}) if folder_on_path(name) == folder]
    return Attachment(modules_in(folder, local_names), str(folder))


class _Pickler(cloudpickle.Pickler):  # type: ignore[misc]
    def __init__(self, file: BytesIO) -> None:
        super().__init__(file)
        self.names: set[str] = set()
        self.strings: set[str] = set()
        self.modules: set[str] = set()

    def persistent_id(self, value: Any) -> str | None:
        # Pickle calls this for every object, so it also serves to find the user's functions.
        if isinstance(value, ModuleType):
            self.modules.add(value.__name__)
        if callable(value) and not str(getattr(value, "__module__", "")).startswith(_OWN_MODULES):
            self.modules.add(str(getattr(value, "__module__", "")))
            if isinstance(value, FunctionType):
                self._note(value.__code__, value.__globals__)
            self.strings.update(_strings(_bound_values(value)))
        if type(value) in (attrgetter, FunctionType):
            return _GETTER_NAMES.get(value)
        return None

    def _note(self, code: CodeType, variables: dict[str, Any]) -> None:
        self.names.update(code.co_names)
        self.strings.update(_strings([*code.co_consts, *map(variables.get, code.co_names)]))
        for constant in code.co_consts:
            if isinstance(constant, CodeType):
                self._note(constant, variables)


class _Unpickler(pickle.Unpickler):
    """Takes modules from `importer`, which prefers the job's own."""

    def __init__(self, file: BytesIO, importer: Callable[..., ModuleType]) -> None:
        super().__init__(file)
        self._importer = importer

    def persistent_load(self, name: str) -> object:
        return _GETTERS[name]

    def find_class(self, module: str, name: str) -> Any:
        if module.startswith("cloudpickle") and name == "subimport":  # it restores a reference to a module
            return self._module
        if module.startswith("underlay.data."):  # in the job logs of 0.11.0 or earlier
            module = module.replace("underlay.data", "gateway", 1)
        return attrgetter(name)(self._module(module))

    def _module(self, name: str) -> ModuleType:
        return self._importer(name, fromlist=("__name__",))


def _bound_values(function: Any) -> list[Any]:
    """The values that a callable carries with it, such as defaults and the variables of its closure."""
    if isinstance(function, FunctionType):
        defaults = function.__defaults__ or ()
        closure = function.__closure__ or ()
        return [*defaults, *(cell.cell_contents for cell in closure)]
    if isinstance(function, partial):
        return [*function.args, *function.keywords.values()]
    if isinstance(function, type):
        return []
    return list(getattr(function, "__dict__", {}).values())


def _strings(values: list[Any]) -> Iterator[str]:
    """The strings that may be headings, also inside small collections."""
    for value in values:
        items = [value]
        if isinstance(value, tuple | list | set | frozenset | dict) and len(value) <= _NAMES_MAX:
            items = list(value)
        for item in items:
            if isinstance(item, str) and len(item) <= NAME_LENGTH_MAX:
                yield str(item)
