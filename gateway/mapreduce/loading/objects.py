"""Wraps a `Job` from a script or a notebook in a job file, which is what executors take.

The job travels as a pickle in a parameter. Its functions may have no source text, so the file restates what
their bytecode reads, in a form that `usage` understands.
"""

from __future__ import annotations

import dis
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
from gateway.mapreduce.loading.job_code import LOG_FUNCTIONS
from gateway.mapreduce.loading.job_modules import Attachment, attach, folder_on_path, modules_in
from gateway.mapreduce.loading.usage import find_wanted
from gateway.mapreduce.model import query
from gateway.mapreduce.model.job import SAME_INSTANT_PARAMETER, UNIT_PARAMETER, Job, JobSource, Plain
from underlay.errors import InputError

_PYTHON = f"{sys.version_info.major}.{sys.version_info.minor}"
_OWN_MODULES = ("gateway.", "underlay.", "cloudpickle.", "copyreg")
_NAMES_MAX = 200
_NAME_LENGTH_MAX = 100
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
    reads = f"[{', '.join(sorted(pickler.reads))}]"
    text = f"from {__name__} import job\nreads = lambda record: {reads}\n"
    # Never called. It shows `usage` the functions that are pickled by name, what log lines read, and
    # that a pickle hides code.
    imports = [f"from {module} import {name}; {name}" for module, name in sorted(pickler.imports)]
    log_line = f"print({', '.join(sorted(pickler.logged))})"
    text += f"def pickled_by_name(): {'; '.join([*imports, log_line])}\npickled_by_name\n"
    attachment = _modules_beside_caller(pickler.modules)
    if attachment.modules:
        text += "from functools import partial\njob = partial(job, importer=__import__)\n"
        text = attach(text, attachment)
    # The gateway looks these names up in its catalogue, and cannot read the pickle.
    wanted = find_wanted(given.does, given.source, text, ())
    text += "".join(f"{name!r}\n" for name in (*wanted.kinds, *wanted.columns))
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
        self.reads: set[str] = set()
        self.logged: set[str] = set()
        self.imports: set[tuple[str, str]] = set()
        self.modules: set[str] = set()

    def persistent_id(self, value: Any) -> str | None:
        # Pickle calls this for every object, so it also serves to collect what the user's functions read.
        if isinstance(value, ModuleType):
            self.modules.add(value.__name__)
        if callable(value) and not str(getattr(value, "__module__", "")).startswith(_OWN_MODULES):
            self.modules.add(str(getattr(value, "__module__", "")))
            if isinstance(value, FunctionType):
                self.reads.update(_reads(value.__code__, value.__globals__))
                logged = _log_steps(value.__code__)
                self.logged.update(f"record.{step.argval}" for step in logged if step.opname == "LOAD_ATTR")
                self.imports.update(_imports(value))
            self.reads.update(_strings(_bound_values(value)))
        if type(value) in (attrgetter, FunctionType):
            return _GETTER_NAMES.get(value)
        return None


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
        return attrgetter(name)(self._module(module))

    def _module(self, name: str) -> ModuleType:
        return self._importer(name, fromlist=("__name__",))


def _imports(function: FunctionType) -> Iterator[tuple[str, str]]:
    """The module and name of a function, and of those that it calls as `module.name`."""
    names = function.__code__.co_names
    modules = [value for value in map(function.__globals__.get, names) if isinstance(value, ModuleType)]
    candidates = [(str(function.__module__), function.__qualname__)]
    candidates += [(module.__name__, name) for module in modules for name in names if name in vars(module)]
    for module, name in candidates:
        if module != "__main__" and all(map(str.isidentifier, (*module.split("."), name))):
            yield module, name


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


def _reads(code: CodeType, variables: dict[str, Any]) -> Iterator[str]:
    """Expressions for the attributes, fields and strings that the code uses. `record[name]` is a variable.

    >>> list(_reads((lambda r: r.fields["tag"] * sys.maxsize + r.value).__code__, {}))
    ["record[b'r'].fields['tag']", "'tag'", "record[b'r'].value"]
    """
    chain = ""  # attributes of a local variable, such as `record.fields.get`
    logged = {step.offset for step in _log_steps(code)}
    steps = [step for step in dis.get_instructions(code) if step.offset not in logged]
    for index, step in enumerate(steps):
        value = variables.get(step.argval) if step.opname == "LOAD_GLOBAL" else step.argval
        if step.opname in ("LOAD_ATTR", "LOAD_METHOD"):
            if chain:
                chain += f".{value}"
            continue
        is_name = step.opname == "LOAD_CONST" and isinstance(value, str) and not _is_part(steps, index)
        if is_name and chain.endswith(".fields"):
            yield f"{chain}[{value!r}]"
        elif is_name and chain.endswith(".fields.get"):
            yield f"{chain}({value!r})"
        elif (chain.endswith(".fields") and step.opname == "GET_ITER") or chain.endswith(".fields.keys"):
            yield "list(record.fields)"
        elif chain.endswith(".fields.get") or (chain.endswith(".fields") and _is_indexed(steps, index)):
            yield chain.removesuffix(".get") + "[computed]"
        elif "." in chain:
            yield chain
        if isinstance(value, CodeType):
            yield from _reads(value, variables)
        elif step.opname in ("LOAD_CONST", "LOAD_GLOBAL"):
            yield from _strings([value])
        # Attributes of a global or of `self` are ignored. Any other value may be the record.
        may_be_record = step.opname != "LOAD_GLOBAL" and step.argval != "self"
        chain = "record" if may_be_record else ""
        if may_be_record and ("LOAD_FAST" in step.opname or step.opname == "LOAD_DEREF"):
            variable = value[-1] if isinstance(value, tuple) else value  # one instruction may name two
            # As bytes, because `usage` takes any string for a possible name of a column or device.
            chain += f"[{str(variable).lstrip('.').encode()!r}]"


def _log_steps(code: CodeType) -> list[dis.Instruction]:
    """The instructions of the log lines, which are calls whose result is discarded."""
    steps = list(dis.get_instructions(code))
    logged = []
    for end, step in enumerate(steps[:-1]):
        call = step.positions
        if not (step.opname.startswith("CALL") and steps[end + 1].opname == "POP_TOP" and call):
            continue
        for start, other in enumerate(steps[:end]):
            at = other.positions
            begins_call = at and (at.lineno, at.col_offset) == (call.lineno, call.col_offset)
            if begins_call and other.opname != "LOAD_CONST" and other.argval in LOG_FUNCTIONS:
                logged += steps[start:end]
    return logged


def _next_around(steps: list[dis.Instruction], index: int) -> dis.Instruction | None:
    """The next instruction of a larger expression that starts where this instruction's does."""
    inner = steps[index].positions
    for step in steps[index + 1 :]:
        at = step.positions
        if inner and at and (at.lineno, at.col_offset) == (inner.lineno, inner.col_offset):
            return step
    return None


def _is_part(steps: list[dis.Instruction], index: int) -> bool:
    """Whether a constant only begins an expression, as in `"depth_" + name`."""
    return _next_around(steps, index) is not None


def _is_indexed(steps: list[dis.Instruction], index: int) -> bool:
    """Whether the value before this instruction is followed by brackets."""
    step = _next_around(steps, index - 1)
    return step is not None and (step.opname == "BINARY_SUBSCR" or step.argrepr == "[]")


def _strings(values: list[Any]) -> Iterator[str]:
    """The strings that may be headings, also inside small collections."""
    for value in values:
        items = [value]
        if isinstance(value, tuple | list | set | frozenset | dict) and len(value) <= _NAMES_MAX:
            items = list(value)
        for item in items:
            if isinstance(item, str) and len(item) <= _NAME_LENGTH_MAX:
                yield repr(str(item))
