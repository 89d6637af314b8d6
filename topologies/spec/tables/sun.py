"""The `[sun]` table: where and when a run takes place, for daylight and solar panels."""

from datetime import date
from typing import Annotated

import msgspec

from underlay.errors import InputError

_COMMON_YEAR = 2001


class SunSettings(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """Where and when a run takes place. It determines daylight and the yield of solar panels."""

    latitude: Annotated[float, msgspec.Meta(ge=-90, le=90)] | None = None
    """Degrees north. Default: `lifetime.latitude`, else that of the devices' positions, else 52."""
    month: Annotated[int, msgspec.Meta(ge=1, le=12)] = 3
    """The month in which the run starts."""
    day: Annotated[int, msgspec.Meta(ge=1, le=31)] = 21
    """The day of that month, in a year of 365 days."""
    hour: Annotated[float, msgspec.Meta(ge=0, lt=24)] = 12.0
    """The local solar time at the start. The sun is highest at 12."""

    def __post_init__(self) -> None:
        try:
            self.day_of_year()
        except ValueError:
            problem = f"month {self.month} has no day {self.day}"
            raise InputError(problem, key="sun.day", hint="use an earlier day") from None

    def day_of_year(self) -> int:
        return date(_COMMON_YEAR, self.month, self.day).timetuple().tm_yday
