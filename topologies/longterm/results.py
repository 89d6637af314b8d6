"""The results of `birdhouse lifetime`, as stored in `lifetime.json`. Intervals have 95 % confidence."""

from __future__ import annotations

from pathlib import Path

import msgspec

from topologies.spec.lifetime import LifetimeSettings
from underlay.errors import InputError


class Estimate(msgspec.Struct, frozen=True):
    mean: float
    low: float
    high: float


class StateCheck(msgspec.Struct, frozen=True):
    """The predicted and the measured delivery ratio of one network state."""

    down: tuple[str, ...]
    time_ratio: float
    predicted: float
    measured: float


class Outlook(msgspec.Struct, frozen=True, kw_only=True):
    """The years of one architecture."""

    architecture: str
    healthy_ratio: float
    """On-time delivery with nobody down."""
    delivery_ratio: Estimate
    """Observations that reach a sink on time, of those that the whole colony would make."""
    periods: tuple[Estimate, ...]
    """The same in equal parts of the time, with the range of the middle 80 % of the histories."""
    down_ratio: dict[str, float]
    """A birdhouse's share of time down, by cause."""
    replaced_per_year: dict[str, float]
    data_loss: Estimate
    """The probability that all disks with some stored data are ever broken together."""
    history_margin: float
    sampling_margin: float
    """The parts of the interval of `delivery_ratio`: from the number of histories, and of states run."""
    power_shift_ratio: float
    """The largest rise of a battery's load in any state that ran. The model assumes none."""
    states: int
    """Distinct network states in all histories."""
    runs: int
    checks: tuple[StateCheck, ...]


class LifetimeStudy(msgspec.Struct, frozen=True, kw_only=True):
    """A colony over years. `folder` has `lifetime.json`, `spec.toml` and the report."""

    name: str
    folder: Path
    seed: int
    birdhouses: int
    settings: LifetimeSettings
    outlooks: tuple[Outlook, ...]
    command: str = ""
    format: int = 1

    @staticmethod
    def read(folder: Path) -> LifetimeStudy:
        """Raises InputError."""
        path = folder / "lifetime.json"
        try:
            return msgspec.json.decode(path.read_bytes(), type=LifetimeStudy, dec_hook=lambda *_: folder)
        except (OSError, ValueError, msgspec.DecodeError) as error:
            raise InputError(f"cannot be read: {error}", file=path) from error

    def json(self) -> bytes:
        return msgspec.json.format(msgspec.json.encode(self, enc_hook=str)) + b"\n"
