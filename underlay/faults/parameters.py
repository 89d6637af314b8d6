"""Derives from the classes of `kinds` the keys that specs, commands and the HTTP API accept."""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated, Any, NamedTuple, TypeVar, cast, get_args, get_type_hints

import msgspec

from underlay.faults.catalogue import KINDS
from underlay.faults.verb import Key

_S = TypeVar("_S", bound=type[msgspec.Struct])
_LIMITS = {"ge": "at least", "gt": "above", "le": "at most", "lt": "below"}


class Parameter(NamedTuple):
    """A key that some kinds take."""

    type: Any
    key: Key
    kinds: tuple[str, ...]

    @property
    def description(self) -> str:
        """The parameter's help text: its kinds, meaning and bounds.

        >>> PARAMETERS["cpu_share"].description
        'For slow-device: the share of one core; at least 0.001, at most 1.'
        """
        limits = []
        for name, words in _LIMITS.items():
            bound = getattr(self.key.bounds, name)
            if bound is not None:
                limits.append(f"{words} {bound:,.10g}")
        text = f"For {', '.join(self.kinds)}: {self.key.meaning}"
        if limits:
            text += f"; {', '.join(limits)}"
        return f"{text}."


def _parameters() -> dict[str, Parameter]:
    parameters: dict[str, Parameter] = {}
    for name, kind in KINDS.items():
        hints = get_type_hints(kind, include_extras=True)
        for field in kind.__struct_fields__:
            # A parameter is a field of the form `Annotated[type, Key(...)]`.
            match get_args(hints[field]):
                case value_type, Key() as key:
                    if msgspec.UnsetType in get_args(value_type):
                        value_type = get_args(value_type)[0]
                    known = parameters.get(field, Parameter(value_type, key, kinds=()))
                    assert (known.type, known.key) == (value_type, key), (
                        f"{name} and {known.kinds[0]} differ in `{field}`: rename it"
                    )
                    parameters[field] = known._replace(kinds=(*known.kinds, name))
                case arguments:
                    assert not any(isinstance(annotation, Key) for annotation in arguments), (
                        f"{name}: put Meta inside the Key"
                    )
    return parameters


PARAMETERS = _parameters()


def with_parameters(*, bounded: bool) -> Callable[[_S], _S]:
    """A decorator that gives a struct an optional field for each of `PARAMETERS`."""

    def extended(base: _S) -> _S:
        fields: list[tuple[str, Any, None]] = []
        for name, (value_type, key, _) in PARAMETERS.items():
            field_type: Any = Annotated[value_type, key.bounds] if bounded else value_type
            fields.append((name, field_type | None, None))
        namespace = {"__doc__": base.__doc__, "__module__": base.__module__}
        subclass = msgspec.defstruct(base.__name__, fields, bases=(base,), namespace=namespace, kw_only=True)
        return cast("_S", subclass)

    return extended
