"""Finds the stored readings of one instant, including those that a gateway has dated later.

A state that returns is stored a few milliseconds after its sender's time (`gateway.observations.returns`). A
file has it at the sender's time. Release 0.11.0 moved measurements too, which now keep their time if they are
resent. In both cases the same reading has two possible keys, so writers look here before they store it.
"""

from __future__ import annotations

from msgspec.structs import replace

from edge.observation import Observation
from gateway.observations.validation import UNNUMBERED
from gateway.storage.large_observations import stored_observation
from gateway.storage.script import Script
from gateway.storage.series.reader import PAGE_KEYS, read_page

DELAY_S_MAX = 1.0
_ROUNDING_S = 1e-5


def delay_ms(reading: Observation) -> int:
    """How much later than its sender's time a reading is dated, if it has that time as `t_gen`."""
    delay_s = reading.t_event - reading.t_gen
    if reading.id.sequence != UNNUMBERED or not 0 < delay_s < DELAY_S_MAX:
        return 0
    whole_ms = round(delay_s * 1000)
    return whole_ms if abs(delay_s - whole_ms / 1000) < _ROUNDING_S else 0


def next_key(reading: Observation) -> bytes:
    """The key of the first reading that was moved from this one's instant, if any was."""
    return replace(reading, t_event=reading.t_event + 0.001).key()


def read_instant(reading: Observation) -> Script[dict[bytes, Observation]]:
    """The readings of this one's instant in the order of their keys, each with the sender's time."""
    end = replace(reading, t_event=reading.t_event + DELAY_S_MAX).key()
    page = yield from read_page(reading.key(), end, has_blocks=True)
    found = {}
    last_s = reading.t_event
    for key, value in page.entries(PAGE_KEYS).items():
        stored = stored_observation(value)
        if stored is None or stored.id != reading.id:
            continue
        # Release 0.11.0 raised `t_gen` further than the time, and left no millisecond out.
        continues_run = stored.t_gen > stored.t_event and abs(stored.t_event - last_s - 0.001) < _ROUNDING_S
        if reading.t_event in (stored.t_event, stored.t_gen) or continues_run:
            found[key] = replace(stored, t_event=reading.t_event)
            last_s = stored.t_event
    return found
