"""Signal by distance (log-distance path loss), and rate and loss by signal.

A weaker signal never gives a higher rate or less loss. Interference is not decided here.
"""

from __future__ import annotations

from itertools import pairwise
from math import exp, log10

import msgspec

NEAREST_M = 1.0
"""Shorter distances count as this one: the model holds only in the far field."""
_SLOPE_PER_DB = 2.5
"""Of the log-odds of loss. Fitted to 127-byte frames of 802.15.4, and assumed for other radios."""
_EDGE_DB = 5.0
"""This far above the sensitivity no frame is lost, and this far below it every frame is."""


class SignalModel(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """The radios of a channel and their surroundings."""

    tx_power_dbm: float
    sensitivity_dbm: float
    """The signal at which a tenth of the frames is lost at the lowest rate."""
    reference_loss_db: float
    """The path loss at `reference_m`."""
    reference_m: float = 1.0
    exponent: float
    shadowing_db: float = 0.0
    """Standard deviation of the loss by obstacles."""
    rates: tuple[tuple[float, float], ...] = ((0.0, 1.0),)
    """Steps of the rate: dB above the sensitivity, and the share of the channel's rate from there on."""

    def __post_init__(self) -> None:
        if not self.rates or any(a[0] >= b[0] or a[1] > b[1] for a, b in pairwise(self.rates)):
            raise ValueError("rates must ascend in both margin and share")

    @property
    def range_m(self) -> float:
        """Where the mean signal falls to the sensitivity; 0 if it is below that everywhere."""
        budget_db = self.tx_power_dbm - self.reference_loss_db - self.sensitivity_dbm
        range_m: float = self.reference_m * 10.0 ** (budget_db / (10.0 * self.exponent))
        return range_m if range_m >= NEAREST_M else 0.0

    @property
    def basic_rate_ratio(self) -> float:
        """The share of the rate at which broadcasts are sent."""
        return self.rates[0][1]

    def mean_dbm(self, distance_m: float) -> float:
        """The signal without shadowing."""
        decades = log10(max(distance_m, NEAREST_M) / self.reference_m)
        return self.tx_power_dbm - self.reference_loss_db - 10.0 * self.exponent * decades

    def audible(self, signal_dbm: float) -> bool:
        return signal_dbm >= self.sensitivity_dbm

    def rate_ratio(self, signal_dbm: float) -> float:
        """The share of the channel's rate that ideal rate control chooses."""
        for margin_db, ratio in reversed(self.rates):
            if signal_dbm - self.sensitivity_dbm >= margin_db:
                return ratio
        return self.basic_rate_ratio

    def loss_ratio(self, signal_dbm: float, fragments: int = 1) -> float:
        """The probability that noise destroys any of these frames."""
        margin_db = signal_dbm - self.sensitivity_dbm
        if margin_db >= _EDGE_DB:
            return 0.0
        if margin_db <= -_EDGE_DB:
            return 1.0
        odds = 9.0 * exp(_SLOPE_PER_DB * margin_db)
        return 1.0 - (odds / (1.0 + odds)) ** fragments
