"""Executes a protocol's text, and finds its class, its options and its messages."""

from __future__ import annotations

import inspect
import sys
import threading
import traceback
from contextvars import ContextVar
from difflib import get_close_matches
from functools import lru_cache
from io import StringIO
from types import CodeType, ModuleType
from typing import Any, NamedTuple, TypeVar

import msgspec

from edge.dissemination import Dissemination
from topologies.protocols.rules import HELPERS, LOOPS, compiled
from topologies.protocols.source import ProtocolSource
from topologies.protocols.wire import Wire
from topologies.spec.architectures import Options
from topologies.spec.reader import convert_options
from underlay.errors import InputError, suggestion, unknown
from underlay.messages import Message

_HANDLERS = ("on_start", "on_observation", "on_message", "on_timer", "on_peer_down")
"""The checked handlers. Older protocols may use `on_wake` and `on_sleep` for other purposes."""
_executing = ContextVar("executing", default=False)
_Base = TypeVar("_Base")


class Classes(NamedTuple):
    """What one execution of the text defines."""

    protocol: type[Dissemination]
    options: type[Options]
    messages: list[type[Message]]


class Loaded(NamedTuple):
    """A protocol that has passed all checks."""

    source: ProtocolSource
    code: CodeType
    classes: Classes
    wire: Wire

    def options(self, *tables: tuple[str, dict[str, Any]]) -> dict[str, Any]:
        """Merge and validate tables of options, and return all options as plain values.

        Each of `tables` is (key for error messages, options). Later tables override earlier ones.
        """
        values: dict[str, Any] = {}
        for key, table in tables:
            values = msgspec.to_builtins(convert_options(values | table, self.classes.options, key))
        return values


@lru_cache(maxsize=64)
def load(source: ProtocolSource) -> Loaded:
    """Execute a protocol's text and inspect what it defines. Raises InputError."""
    if _executing.get():
        hint = 'put that code below `if __name__ == "__main__":`'
        raise InputError("starts an experiment whenever it is loaded", file=source.file, hint=hint)
    code = compiled(source)
    try:
        classes = execute(source, code)
        _check_handlers(classes.protocol, source)
        _check_defaults(classes.options, source)
        return Loaded(source, code, classes, Wire(source.name, classes.messages))
    except InputError:
        raise
    except (Exception, SystemExit) as error:
        remedy = None
        if isinstance(error, ModuleNotFoundError):
            remedy = "a protocol is one file; it can import only installed packages"
        line = user_line(error, source)
        if line and source.line(line).startswith("@") and isinstance(error, AttributeError):
            remedy = "a Message or Options needs no decorator"
        place = source.place(line) if line else source.file
        raise InputError(f"{type(error).__name__}: {error}", file=place, hint=remedy) from error


def execute(source: ProtocolSource, code: CodeType, device: str = "") -> Classes:
    """Execute the text as a new module.

    Each start of each device does so. Otherwise all devices of a simulation would share the global and class
    variables, and keep them through a crash, which real devices do not.
    """
    module = ModuleType(f"birdhouse_protocol_{threading.get_ident()}_{device}")
    vars(module).update(HELPERS, print=_log, __file__=source.file, __package__=source.package)
    sys.modules[module.__name__] = module  # where dataclasses and msgspec resolve annotations
    LOOPS.turns = 0
    token = _executing.set(True)
    try:
        exec(code, vars(module))
    finally:
        _executing.reset(token)
    protocol = _protocol_class(module, source)
    names = {**vars(module), **dict(inspect.getmembers(protocol))}
    return Classes(protocol, _options_class(protocol, names, source), _subclasses(names, Message))


def _log(*values: object, file: Any = None, **options: Any) -> None:
    """A protocol's `print`. Standard output belongs to the command, which may be writing JSON."""
    text = StringIO()
    print(*values, file=text, **options)
    (file or sys.stderr).write(text.getvalue())  # at once, so that lines of parallel runs stay whole


def user_line(error: BaseException, source: ProtocolSource) -> int:
    """The innermost line of the protocol in an exception's traceback, or 0."""
    innermost_line = 0
    for frame, line in traceback.walk_tb(error.__traceback__):
        if frame.f_code.co_filename == source.file:
            innermost_line = line
    return innermost_line


def _subclasses(names: dict[str, Any], base: type[_Base]) -> list[type[_Base]]:
    classes = (value for value in names.values() if isinstance(value, type) and value is not base)
    user_classes = (cls for cls in dict.fromkeys(classes) if not cls.__module__.startswith("underlay."))
    return [cls for cls in user_classes if base in cls.__mro__]


def _protocol_class(module: ModuleType, source: ProtocolSource) -> type[Dissemination]:
    by_name = {cls.__name__: cls for cls in _subclasses(vars(module), Dissemination)}
    if source.class_name:
        if source.class_name not in by_name:
            raise unknown("subclass of Dissemination named", source.class_name, by_name, file=source.file)
        return by_name[source.class_name]
    user_classes = [cls for cls in by_name.values() if cls.__module__ == module.__name__]
    if not user_classes:
        hint = "`birdhouse new --protocol FILE` writes an example"
        raise InputError("defines no subclass of birdhouse.Dissemination", file=source.file, hint=hint)
    if len(user_classes) > 1:
        problem = f"defines several protocols: {', '.join(cls.__name__ for cls in user_classes)}"
        raise InputError(
            problem, file=source.file, hint=f"name one, as in {source.file}:{user_classes[-1].__name__}"
        )
    return user_classes[0]


def _options_class(
    protocol: type[Dissemination], names: dict[str, Any], source: ProtocolSource
) -> type[Options]:
    """The class in the annotation of `options`, or else the only one that there is."""
    for base in protocol.__mro__:
        if base is Dissemination:
            break
        annotation = inspect.get_annotations(base).get("options")
        if annotation is None:
            continue
        options_class: object = annotation
        if isinstance(annotation, str):
            _, _, class_name = annotation.rpartition(".")
            options_class = names.get(class_name)
        if isinstance(options_class, type) and issubclass(options_class, Options):
            return options_class
        raise InputError("the type of `options` must subclass birdhouse.Options", file=source.file)
    first, *more = _subclasses(names, Options) or [Options]
    if more:
        hint = f"write `options: {first.__name__}` in {protocol.__name__}"
        raise InputError("defines several classes of options", file=source.file, hint=hint)
    return first


def _check_defaults(options: type[Options], source: ProtocolSource) -> None:
    for name, value in vars(options).items():
        if not name.startswith("_") and isinstance(value, int | float | str | tuple | list | None):
            hint = f"write `{name}: {type(value).__name__} = {value!r}`"
            raise InputError(f"the option {name} has no type", file=source.file, hint=hint)
    for field in msgspec.structs.fields(options):
        if field.required:
            hint = f"write `{field.name}: TYPE = VALUE`"
            raise InputError(f"the option {field.name} has no default", file=source.file, hint=hint)


def _check_handlers(protocol: type[Dissemination], source: ProtocolSource) -> None:
    """Refuse handlers that would never run, which would look like a protocol that delivers nothing."""
    # List the attributes that the user's class adds or overrides.
    user_attributes = [
        name for name in dir(protocol) if getattr(protocol, name) is not getattr(Dissemination, name, None)
    ]
    for name in user_attributes:
        if not name.startswith("on_"):
            continue
        handler = getattr(protocol, name)
        if inspect.isfunction(handler):
            place = source.place(handler.__code__.co_firstlineno)
        else:
            place = source.file
        if name not in _HANDLERS:
            undefined = [handler for handler in _HANDLERS if handler not in user_attributes]
            # A name that occurs only once is never called, so it is probably a misspelt handler.
            if get_close_matches(name, undefined, cutoff=0.5) and source.text.count(name) == 1:
                raise InputError(f"nothing calls {name}", file=place, hint=suggestion(name, undefined))
            continue
        expected = list(inspect.signature(getattr(Dissemination, name)).parameters)
        hint = f"write `def {name}({', '.join(expected)})`"
        suspension_tests = (
            inspect.iscoroutinefunction,
            inspect.isgeneratorfunction,
            inspect.isasyncgenfunction,
        )
        if any(test(handler) for test in suspension_tests):
            raise InputError(f"{name} cannot be async or yield", file=place, hint=hint)
        try:
            inspect.signature(handler).bind(*expected)
        except TypeError:
            raise InputError(f"{name} has the wrong arguments", file=place, hint=hint) from None
    if "on_observation" not in user_attributes:
        hint = "write `def on_observation(self, ctx, observation)`"
        raise InputError(f"{protocol.__name__} takes no observations", file=source.file, hint=hint)
