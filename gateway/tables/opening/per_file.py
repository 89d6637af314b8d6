"""Lets a cluster's workers do the steps of detection that read a file.

Detection compares files, so one process must take its decisions. That process need not read the files: each
step that does is a function of one path, with a small result. Such a function must be picklable, and must not
rely on changing its arguments. Outside of `reading_with`, all calls run in this process.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial, wraps
from pathlib import Path
from typing import Any, ParamSpec, TypeVar

from underlay.support.stages import in_stage

T = TypeVar("T")
P = ParamSpec("P")
FileMap = Callable[..., Iterator[Any]]

_file_map: ContextVar[FileMap] = ContextVar("file_map", default=map)


def each_file(function: Callable[..., T], paths: Iterable[Path], *arguments: Iterable[Any]) -> Iterator[T]:
    """Like `map`. The calls may run in parallel, but results and errors come in the order of `paths`."""
    paths = list(paths)
    return in_stage("inspecting files", _file_map.get()(function, paths, *arguments), len(paths))


def reads_file(function: Callable[P, T]) -> Callable[P, T]:
    """Pass single calls of a function through `each_file`. Its first argument is the path."""

    @wraps(function)
    def call(*arguments: P.args, **options: P.kwargs) -> T:
        file_map = _file_map.get()
        if file_map is map:
            return function(*arguments, **options)
        result: T = next(file_map(partial(call, **options), *([argument] for argument in arguments)))
        return result

    return call


@contextmanager
def reading_with(file_map: FileMap) -> Iterator[None]:
    """Within the block, `each_file` is `file_map`."""
    token = _file_map.set(file_map)
    try:
        yield
    finally:
        _file_map.reset(token)
