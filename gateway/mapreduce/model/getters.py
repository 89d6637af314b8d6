"""What an operator declares about its input. A *getter* takes a key or a value from a record."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from operator import attrgetter
from types import FunctionType
from typing import Protocol, runtime_checkable

from gateway.mapreduce.inputs.splits import Selection
from gateway.mapreduce.model.grouping import Field, Grouping
from gateway.mapreduce.model.joining import NearestJoin, Side
from gateway.mapreduce.model.operators import Functions, Operator

_BUILDERS = (f"{__package__}.query", Grouping.__module__)
"""The modules whose functions wrap getters. Any other function is the user's."""


@runtime_checkable
class Export(Protocol):
    """The operator that exports whole records for a query."""

    remainders: bool
    """Whether it also takes the remainders of imported rows."""


def may_read_payloads(operator: Operator) -> bool:
    """Whether the job could see `record.payload`. Any user code could, also through what it imports."""
    if isinstance(operator, Export):
        return False
    if not isinstance(operator, Grouping):
        return True
    getters = getters_of(operator)
    return "payload" in attributes_of(getters) or not all(map(_is_built_in, getters))


def sides_of(operator: Operator) -> tuple[Side, ...]:
    if isinstance(operator, Functions) and isinstance(operator.mapper, NearestJoin):
        return operator.mapper.left, operator.mapper.right
    return ()


def getters_of(operator: Operator) -> list[object]:
    """The getters and filters of a job that the query builder made."""
    getters: list[object] = [getter for side in sides_of(operator) for getter in (side.key, side.value)]
    if isinstance(operator, Grouping):
        getters = [*operator.key_parts, *(column.value for column in operator.columns), operator.where]
    return [inner for getter in getters for inner in unwrapped(getter)]


def has_code(operator: Operator) -> bool:
    """Whether any of the user's functions is called with a record."""
    functions = getters_of(operator)
    if sides_of(operator):
        filters = (inner for side in sides_of(operator) for inner in unwrapped(side.takes))
        functions += [inner for inner in filters if getattr(inner, "__module__", "") != Selection.__module__]
    elif isinstance(operator, Functions):
        functions += unwrapped(operator.mapper)
    elif not isinstance(operator, Grouping | Export):
        return True
    return not all(map(_is_built_in, functions))


def names_of_fields(getters: Iterable[object]) -> tuple[str, ...]:
    return tuple(getter.name for getter in getters if isinstance(getter, Field))


def attributes_of(getters: Iterable[object]) -> set[str]:
    names: set[str] = set()
    for getter in getters:
        if isinstance(getter, attrgetter):
            # An `attrgetter` reveals its names through the arguments with which it is pickled.
            pickled_arguments = getter.__reduce__()[1]
            names.update(pickled_arguments)
    return names


def unwrapped(getter: object) -> Iterator[object]:
    """A getter and what it calls. The query builder wraps getters and user functions in closures."""
    yield getter
    if isinstance(getter, FunctionType) and getter.__module__ in _BUILDERS:
        for cell in getter.__closure__ or ():
            contents = cell.cell_contents
            inner_getters = contents if isinstance(contents, list) else [contents]
            for inner in inner_getters:
                yield from unwrapped(inner)


def _is_built_in(getter: object) -> bool:
    if isinstance(getter, FunctionType):
        return getter.__module__ in _BUILDERS
    return getter is None or type(getter) in (Field, attrgetter)
