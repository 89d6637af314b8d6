"""The base class through which results show themselves in a notebook."""

from __future__ import annotations

from importlib import import_module
from typing import Any


class Displayed:
    """A result for which `topologies.notebook` has a view.

    That module knows every kind of result and the reports on them, so it lies above them all. It is looked up
    only when a result is shown.
    """

    __slots__ = ()

    def _repr_html_(self) -> str:
        return str(_notebook().view(self).html())

    def __repr__(self) -> str:
        return str(_notebook().one_line(self))

    def __str__(self) -> str:
        """`print` shows all fields of a plain record. Only its `repr`, as in a notebook, is one line."""
        return super().__repr__() if hasattr(self, "__struct_fields__") else repr(self)


def _notebook() -> Any:
    return import_module("topologies.notebook")
