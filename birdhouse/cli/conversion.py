"""Converts the plain values of options and arguments: defaults, texts, paths and choices.

Typer builds a Pydantic validator for every parameter, even for one that is not given. That takes a fifth of a
small command's time. All other values still go to Typer, which therefore words every error.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from contextlib import suppress
from enum import EnumType
from pathlib import Path
from typing import Any, get_args

from birdhouse.cli.startup import loading


class _NotPlain(Exception):
    """Only Typer can convert or refuse this value."""


class _Converter:
    """Takes the place of Typer's `RuntimeParam`."""

    def coerce(self, value: Any, param: Any, ctx: Any) -> Any:
        declared = param.type_descriptor
        if value is None:
            return () if declared.is_list else None
        try:
            if declared.is_list and isinstance(value, list | tuple):
                (item_type,) = get_args(declared.annotation)
                return [_convert(item, item_type, declared.parameter_info) for item in value]
            return _convert(value, declared.annotation, declared.parameter_info)
        except _NotPlain:
            with loading():
                converter = type(param).get_runtime_param(param)  # the class still has Typer's own method
            return converter.coerce(value, param=param, ctx=ctx)


def convert_plain_values(parameters: Iterable[Any]) -> None:
    """Make these parameters skip Pydantic where they can. Typer has no setting for this."""
    for parameter in parameters:
        parameter.get_runtime_param = _Converter


def _convert(value: Any, declared_type: Any, settings: Any) -> Any:
    if settings.parser:
        if not isinstance(value, str):  # a default
            return settings.parser(value)
    elif declared_type is Path:
        path = Path(value)
        if os.access(path, os.R_OK) or not os.path.exists(path):
            return path
    elif type(value) is declared_type:
        return value
    elif isinstance(declared_type, EnumType):
        with suppress(ValueError):
            return declared_type(value)
    raise _NotPlain
