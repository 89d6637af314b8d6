"""An invalid table whose valid keys can still be checked.

A rule reads it like any other table. If the rule reads a doubtful key, it ends without an error. So a sensor
with an invalid `period_s` has its `kind` checked, but its `jitter_s` is not compared with the period.
"""

from __future__ import annotations

from typing import Any

import msgspec

from topologies.spec.validation import hints
from topologies.spec.validation.keys import fields_of, value_errors
from underlay.errors import InputError


class Undecided(InputError):
    """Ends a rule that has to wait for a correction. It adds nothing to an `ErrorList`."""

    @property
    def errors(self) -> tuple[InputError, ...]:
        return ()


class PartialTable:
    """Has the keys and properties of `kind`. An invalid, misspelled or missing key raises `Undecided`."""

    def __init__(self, written: dict[str, Any], kind: type[msgspec.Struct]) -> None:
        self._kind = kind
        fields = fields_of(kind)
        intended_keys = [hints.intended_key(name, list(fields)) for name in written if name not in fields]
        self.known_values: dict[str, Any] = {}
        for name, field in fields.items():
            if name in written:
                if not value_errors(written[name], field.type, name):
                    self.known_values[name] = msgspec.convert(written[name], field.type)
                continue
            # An unknown key that resembles no other could stand for any of the omitted ones.
            may_be_misspelled = name in intended_keys or None in intended_keys
            if not may_be_misspelled and field.default is not msgspec.NODEFAULT:
                self.known_values[name] = field.default
        self.doubtful_keys = [name for name in fields if name not in self.known_values]

    def __getattr__(self, name: str) -> Any:
        if name in self.known_values:
            return self.known_values[name]
        if name in self.doubtful_keys:
            raise Undecided("is in doubt", key=name)
        derived = getattr(self._kind, name, None)
        if isinstance(derived, property):
            return derived.__get__(self)
        raise AttributeError(name)
