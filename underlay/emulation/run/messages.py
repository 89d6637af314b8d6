"""What the supervisor sends to the process that started it."""

import msgspec


class Started(msgspec.Struct, tag=True):
    """The run's clock has started."""


class Notice(msgspec.Struct, tag=True):
    text: str


class Ended(msgspec.Struct, tag=True):
    error_class: str | None = None
    """None if the run succeeded."""
    problem: str = ""
