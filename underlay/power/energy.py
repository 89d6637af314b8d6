"""What a device's parts draw in each state. Energy is the sum of V x I x t over parts and states.

`underlay.power.energy_meter` measures the times. `underlay.access.link_usage` decides who receives a frame
on a channel.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal

import msgspec

YEAR_S = 365 * 86_400.0
ModemMode = Literal["auto", "off", "standby"]


class Radio(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Current draw of a radio by state, mA, at `volts`."""

    volts: float = 3.0
    transmit_ma: float = 17.4
    receive_ma: float = 18.8
    listen_ma: float = 18.8
    sleep_ma: float = 0.02
    listen_ratio: float = 1.0
    """Share of the idle time that the radio listens; 1 is always on, and then listening dominates."""
    connect_s: float = 0.0
    """Duration of an association after a wake-up or, with `tail_s`, of each connection set-up."""
    connect_ma: float = 0.0
    tail_s: float = 0.0
    """How long a cellular network keeps the radio connected after its last packet."""
    tail_ma: float = 0.0
    """Mean current while it is connected and neither sends nor receives."""
    listen_window_s: float = 0.0
    """Length of one listen window. An idle radio opens one every `listen_window_s / listen_ratio`."""
    interval_in_delay_s: float = 0.0
    """The part of that interval which the link profile's delay already includes."""
    attach_s: float = 0.0
    """How long a cellular modem that was switched off needs to start, register and connect."""
    attach_ma: float = 0.0
    off_ma: float = 0.0
    """Current of a modem that is switched off."""


class Board(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Current draw of a device without its radios, mA at `volts`."""

    volts: float = 3.7
    awake_ma: float = 0.0
    sleep_ma: float = 0.0
    boot_s: float = 0.0
    """Time from sleep until the program runs, at `awake_ma`."""
    reading_s: float = 0.0
    reading_ma: float = 0.0
    """What the sensor draws for `reading_s`, in addition to the awake board."""
    photograph_s: float = 0.0
    photograph_ma: float = 0.0
    """What the camera draws for `photograph_s`, in addition to the awake board."""
    radio_wait_ratio: float = 1.0
    """The fraction of a wait for the radio in which the board is awake (`underlay.radio.radio_wait`)."""
    tls_handshake_s: float = 0.0
    """How long the processor computes for a full TLS handshake."""


class FittedRadio(msgspec.Struct, frozen=True):
    """One radio of a device."""

    name: str
    """Its profile."""
    radio: Radio
    media: tuple[str, ...]
    """The names of the links and channels that it serves."""
    modem: ModemMode | None = None
    """What a cellular radio does while its device sleeps. Planning resolves `auto`, and adapts `radio`."""
    spare: bool = False
    """Whether a sleeper starts it only when traffic takes it. The board does not wait for it."""
    off_above_s: float | None = None
    """For a modem that begins in standby: the mean time between connections above which off is cheaper."""

    @property
    def is_cellular(self) -> bool:
        """Whether this is a cellular radio. Runs of earlier releases have no `modem`, only `tail_s`."""
        return self.modem is not None or self.radio.tail_s > 0


class Power(msgspec.Struct, frozen=True):
    """The consumers and the supply of one device. All currents and voltages are those at the battery."""

    board: Board = Board()
    radios: tuple[FittedRadio, ...] = ()
    sleeps: bool = False
    self_discharge_w: float = 0.0
    panel_w: float = 0.0
    """Peak power of the solar panel."""
    shade_ratio: float | None = None
    """The share of the light that the panel loses, if the spec sets it for this device."""
    shaded_panel_w: float = 0.0
    """`panel_w` reduced by `shade_ratio`, or by the mean shade of all panels if that is None."""
    battery_is_stated: bool | None = None
    """Whether the battery's capacity is the user's value, and not a profile's. None in an older manifest."""
    sleep_is_assumed: bool = False
    """Whether the device sleeps, at the current that its profile assumes for the board."""
    wakeup_mc: float | None = None
    """The measured charge of one wake-up that connects. It replaces what the board and radios would use."""
    unmetered: tuple[str, ...] = ()
    """A battery device's radios that have no power figures, unless a measurement in the spec covers them.

    Each is a link profile, or a channel without one. Such a device has no mean power and no battery life.
    """
    media_without_figures: tuple[str, ...] = ()
    """The satellite links and the channels that none of `radios` serves. Only their bytes are counted."""
    battery_is_described: bool = True
    """Whether the spec gives it a capacity, a panel, sleep or a `listen_ratio` below 1.

    It is true in an older manifest, so that all of its batteries still count for the shortest life.
    """

    @property
    def unmetered_problem(self) -> str:
        return f"there are no power figures for {' and '.join(self.unmetered)}"

    @property
    def unmetered_hint(self) -> str:
        """What to set in the device's table, so that it is no longer `unmetered`."""
        if self.sleeps:
            return "set power.wakeup_mc to the charge of one wake-up, including the radio"
        return "set power.awake_ma to the mean current, including the radio"

    @property
    def drains_battery(self) -> bool:
        """Whether its battery can run out during a run, without a `[[cascade]]`."""
        return bool(self.battery_is_stated) and not self.unmetered

    @property
    def connect_s(self) -> float:
        """From waking until the network is up. The radios connect at the same time."""
        connects_s = (fitted.radio.connect_s for fitted in self.radios if not fitted.spare)
        return self.board.boot_s + max(connects_s, default=0.0)

    @property
    def attach_s(self) -> float:
        """`connect_s` after the device has switched off its modems that have an `off_above_s`."""
        attaches_s = (fitted.radio.attach_s for fitted in self.radios if fitted.off_above_s)
        return max(self.connect_s, self.board.boot_s + max(attaches_s, default=0.0))

    @property
    def off_above_s(self) -> float | None:
        return next((fitted.off_above_s for fitted in self.radios if fitted.off_above_s), None)

    @property
    def modem_off(self) -> bool:
        """Whether the device waits at each wake-up for a cellular modem that was switched off."""
        return any(fitted.modem == "off" and not fitted.spare for fitted in self.radios)


def counted_batteries(batteries: Mapping[str, Power]) -> set[str]:
    """The devices among which the shortest battery life is taken: the described ones, or else all.

    Most boards have a default battery. That of an actuator on mains power would otherwise be empty first.
    """
    return {name for name, power in batteries.items() if power.battery_is_described} or set(batteries)
