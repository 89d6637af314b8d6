"""Measures each device's energy from trace records, for summaries, battery cascades and lifetime studies.

A meter accumulates times and counts in *tallies*. `joules` converts them to energy with the currents of
`underlay.power.energy.Power`. The `one_...` methods change nothing: they return how much one action would add
to each tally.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from math import inf

from underlay.power.energy import Power, Radio
from underlay.support.accumulators import Stopwatch, Tally
from underlay.tracing.trace import Record

PARTS = {
    "awake": "board awake",
    "asleep": "board asleep",
    "boot": "booting",
    "sensing": "readings and photographs",
    "connect": "connecting",
    "transmit": "transmitting",
    "receive": "receiving",
    "listen": "listening",
    "tail": "cellular tail",
    "wakeups": "measured wake-ups",
    "radio_asleep": "radio asleep",
    "self_discharge": "self-discharge",
}
"""Where energy goes, with labels."""
IDLE_PARTS = ("asleep", "radio_asleep", "self_discharge")
"""What a sleeper uses between its wake-ups."""

Read = Callable[[Tally], float]
"""Gives a tally's amount in the period of interest."""


def during(spans: Sequence[tuple[float, float]]) -> Read:
    """Return a `Read` that gives how much a tally grew within these (start, stop) intervals."""

    def read(tally: Tally) -> float:
        return sum(tally.at(stop_s) - tally.at(start_s) for start_s, stop_s in spans)

    return read


class RadioMeter:
    def __init__(self, radio: Radio, history: bool, *, spare: bool = False) -> None:
        self.radio = radio
        self.spare = spare
        self.transmit_s = Tally(history)
        self.receive_s = Tally(history)
        self.connections = Tally(history)
        self.connected = Stopwatch(history)
        self.overheard_s: list[Tally] = []
        """The airtime of each sender that it overhears."""

    def millicoulombs(
        self, read: Read, on_s: float, online_s: float, wakeups: float, off_s: float = 0, attaches: float = 0
    ) -> dict[str, float]:
        """The charge used, by key of `PARTS`. `online_s` is the part of `on_s` with the network up.

        A modem that begins in standby was switched off for `off_s`, so `attaches` of the wake-ups attached.
        """
        radio = self.radio
        transmit_s = read(self.transmit_s)
        heard_s = read(self.receive_s) + sum(map(read, self.overheard_s))
        # Frames of several senders may overlap, but a radio is in one state at a time.
        receive_s = min(heard_s, max(0.0, on_s - transmit_s))
        # A radio with a tail counts its own connections, and so does a spare. Others connect at each wake-up.
        connections = read(self.connections) if radio.tail_s or self.spare else wakeups
        if self.spare and connections < wakeups:
            online_s *= connections / wakeups
        connect_s = radio.connect_s * max(0.0, connections - attaches)
        attach_s = radio.attach_s * attaches
        busy_s = max(transmit_s + receive_s, read(self.connected))
        listen_s = radio.listen_ratio * max(0.0, online_s - busy_s)
        idle_s = max(0.0, on_s - connect_s - attach_s - busy_s - listen_s)
        off_s = min(off_s, idle_s)
        return {
            "connect": radio.connect_ma * connect_s + radio.attach_ma * attach_s,
            "transmit": radio.transmit_ma * transmit_s,
            "receive": radio.receive_ma * receive_s,
            "listen": radio.listen_ma * listen_s,
            # The tail is the time in which the radio is connected, but neither sends nor receives.
            "tail": radio.tail_ma * (busy_s - (transmit_s + receive_s)),
            "radio_asleep": radio.sleep_ma * (idle_s - off_s) + radio.off_ma * off_s,
        }


class DeviceMeter:
    """The meter of one device. The caller says when the device has power, with `set_powered`."""

    def __init__(self, power: Power, history: bool = True) -> None:
        self.power = power
        self.on = Stopwatch(history)
        self.awake = Stopwatch(history)
        self.wakeups = Tally(history)
        self.radios = {
            fitted.name: RadioMeter(fitted.radio, history, spare=fitted.spare) for fitted in power.radios
        }
        self.radio_on: dict[str, RadioMeter] = {}
        """The radio that serves each link or channel."""
        for fitted in power.radios:
            for medium in fitted.media:
                self.radio_on[medium] = self.radios[fitted.name]
        self._switched = [self.radios[fitted.name] for fitted in power.radios if fitted.off_above_s]
        """The modems that a `modem-off` record switches off."""
        self._modem_off = Stopwatch(history)
        self._attaches = Tally(history)
        self._wakeup_attached = False
        self._boots = Tally(history)
        self._readings = Tally(history)
        self._photographs = Tally(history)
        self._offline_sensing_s = Tally(history)
        self._offline_work_s = Tally(history)
        self._radio_wait = Stopwatch(history)
        self._radio_busy = False
        self._booted_s = -inf
        self._usage_s = -inf
        self._wakeups_since_usage = 0
        self._wakeups_of_spare: dict[RadioMeter, int] = {}
        self.on.start(0.0)

    def set_powered(self, t_s: float, powered: bool) -> None:
        if powered:
            self.on.start(t_s)
            return
        self._radio_busy = False
        connections = (meter.connected for meter in self.radios.values())
        for state in (self.on, self.awake, self._radio_wait, self._modem_off, *connections):
            state.stop(t_s)

    def on_event(self, record: Record) -> None:
        t_s = record["t"]
        match record["event"]:
            case "generated":
                self._observe(t_s, photograph=record["kind"] == "photograph")
            case "worked":
                self._offline_work_s.add(t_s, record["work_s"])
            case "woke":
                if record["cause"] != "observation":  # `_observe` has counted the boot for an observation.
                    self._boots.add(t_s)
                self.wakeups.add(t_s)
                self._wakeups_since_usage += 1
                self.awake.start(t_s)
                self._wakeup_attached = self._modem_off.running
                if self._wakeup_attached:
                    self._attaches.add(t_s)
                    self._modem_off.stop(t_s)
            case "modem-off":
                self._modem_off.start(t_s)
                for modem in self._switched:
                    modem.connected.stop(t_s)
            case "slept":
                self.awake.stop(t_s)
            case "radio-connected":
                self.radios[record["radio"]].connections.add(t_s)
                self.radios[record["radio"]].connected.start(t_s)
            case "radio-released":
                self.radios[record["radio"]].connected.stop(t_s)
            case "radio-wait":
                self._radio_busy = record["waiting"] and self.on.running
        # A wait for the radio counts only while the device would otherwise be asleep.
        if self._radio_busy and not self.awake.running:
            self._radio_wait.start(t_s)
        else:
            self._radio_wait.stop(t_s)

    def on_transmitted(self, radio: RadioMeter, t_s: float, airtime_s: float, over_s: float) -> None:
        """Add the airtime of a usage record.

        A record sums up an interval. A spare radio that has sent in it counts as started at each of its
        wake-ups.
        """
        radio.transmit_s.add(t_s, airtime_s, over_s)
        if t_s != self._usage_s:
            self._usage_s = t_s
            self._wakeups_of_spare = dict.fromkeys(self.radios.values(), self._wakeups_since_usage)
            self._wakeups_since_usage = 0
        if radio.spare and not radio.radio.tail_s:
            radio.connections.add(t_s, self._wakeups_of_spare.pop(radio, 0), over_s)

    def joules(self, read: Read) -> dict[str, float]:
        """The energy that the device used, by key of `PARTS`."""
        power = self.power
        board = power.board
        on_s = read(self.on)
        wakeups = read(self.wakeups)
        running_s, boot_s, sensing_s = self.awake_times_s(read)
        asleep_s = max(0.0, on_s - running_s - boot_s - sensing_s)
        sensor_s = min(on_s, board.reading_s * read(self._readings))
        camera_s = min(on_s, board.photograph_s * read(self._photographs))

        charges = dict.fromkeys(PARTS, 0.0)  # in millicoulombs
        charges["awake"] = board.awake_ma * running_s
        charges["asleep"] = board.sleep_ma * asleep_s
        charges["boot"] = board.awake_ma * boot_s
        charges["sensing"] = (
            board.awake_ma * sensing_s + board.reading_ma * sensor_s + board.photograph_ma * camera_s
        )

        online_s = on_s
        if power.sleeps:
            # A sleeper's network is up while it is awake, except during each boot and connection set-up.
            online_s = read(self.awake) - wakeups * power.connect_s
        off = (read(self._modem_off), read(self._attaches)) if self._switched else (0.0, 0.0)
        online_s -= off[1] * (power.attach_s - power.connect_s)
        for radio in self.radios.values():
            off_s, attaches = off if radio in self._switched else (0.0, 0.0)
            for part, charge in radio.millicoulombs(read, on_s, online_s, wakeups, off_s, attaches).items():
                charges[part] += charge
        if power.wakeup_mc is not None:
            charges = self._with_measured_wakeups(charges, read, power.wakeup_mc)
        by_part = {part: 1e-3 * board.volts * charge for part, charge in charges.items()}
        return by_part | {"self_discharge": power.self_discharge_w * on_s}

    def awake_times_s(self, read: Read) -> tuple[float, float, float]:
        """Split the board's awake time into running, booting, and sensing while offline.

        Running includes the waits for the radio, and the work on observations.
        """
        on_s = read(self.on)
        one_boot_s = self.power.board.boot_s
        if not self.power.sleeps:
            return on_s, 0.0, 0.0
        running_s = max(0.0, read(self.awake) - one_boot_s * read(self.wakeups))
        running_s += self.power.board.radio_wait_ratio * read(self._radio_wait)
        running_s += min(read(self._offline_work_s), max(0.0, on_s - running_s))
        # Each part is limited to the time that the earlier parts leave.
        boot_s = min(one_boot_s * read(self._boots), on_s - running_s)
        sensing_s = min(read(self._offline_sensing_s), on_s - running_s - boot_s)
        return running_s, boot_s, sensing_s

    def work_s(self, read: Read) -> float:
        """How long the board has worked on observations."""
        return read(self._offline_work_s)

    @property
    def first_modem_off_s(self) -> float:
        """When the device first switched off a modem that began in standby. 0 if it never did."""
        return next((start_s for start_s, _ in self._modem_off.spans()), 0.0)

    @property
    def wireless_media(self) -> list[str]:
        """The links and channels whose bytes are the device's data volume, with power figures or without."""
        return [*self.radio_on, *self.power.media_without_figures]

    @property
    def tail_s(self) -> float:
        """How long a radio may stay connected after the last packet."""
        return max((fitted.radio.tail_s for fitted in self.power.radios), default=0.0)

    def busiest_s(self, read: Read) -> float:
        """The longest time that the board or one radio spent on traffic."""
        radios_s = [max(read(radio.transmit_s), read(radio.connected)) for radio in self.radios.values()]
        board_s = read(self.awake) + read(self._radio_wait)
        return max([board_s, *radios_s])

    def radio_done_s(self, slept_s: Sequence[float]) -> list[float]:
        """For each time at which a connection ended, when the board had finished waiting for its radio."""
        wait_end_by_start = dict(self._radio_wait.spans())
        return [wait_end_by_start.get(at_s, at_s) for at_s in slept_s]

    def sensing_tallies(self) -> list[Tally]:
        """The tallies that do not grow with the traffic, except `on`."""
        observing = [self._boots, self._readings, self._photographs]
        return [*observing, self._offline_sensing_s, self._offline_work_s, self._modem_off]

    def traffic_tallies(self) -> list[list[Tally]]:
        """The tallies that `joules` reads, except `on` and `sensing_tallies`.

        `joules` depends only on the sum of each inner list.
        """
        tallies: list[list[Tally]] = [[self.wakeups], [self.awake], [self._radio_wait]]
        if self._switched:
            tallies.append([self._attaches])
        for radio in self.radios.values():
            tallies += [[radio.transmit_s], [radio.receive_s, *radio.overheard_s]]
            tallies += [[radio.connections], [radio.connected]]
        return tallies

    def one_observation(self, kind: str, work_s: float = 0.0) -> dict[Tally, float]:
        """The tally increments for one observation, on which the device itself works for `work_s`."""
        observations = self._photographs if kind == "photograph" else self._readings
        return {observations: 1, self._offline_work_s: work_s}

    def one_boot(self, kind: str) -> dict[Tally, float]:
        """The additional tally increments if the device must boot for an observation."""
        board = self.power.board
        sensing_s = board.photograph_s if kind == "photograph" else board.reading_s
        return {self._boots: 1, self._offline_sensing_s: sensing_s}

    def one_shared_boot(self) -> dict[Tally, float]:
        """The correction to `one_boot` for an observation that is made together with another."""
        return {self._boots: -1}

    def one_connection(self, medium: str, online_s: float) -> dict[Tally, float]:
        """The tally increments if a sleeper connects and sends nothing."""
        increments: dict[Tally, float] = {self.wakeups: 1, self.awake: self._connect_s + online_s}
        meter = self.radio_on.get(medium)
        if meter and meter in self._switched and self._attaches_now:
            increments |= {self._attaches: 1, meter.connections: 1, meter.connected: online_s}
        elif meter and meter.radio.tail_s:
            increments |= {meter.connections: 1, meter.connected: online_s + meter.radio.tail_s}
        elif meter and meter.spare:
            increments[meter.connections] = 1
        return increments

    def one_wait(self, medium: str, wait_s: float) -> dict[Tally, float]:
        """The tally increments if a sleeper's connection lasts that much longer, without traffic."""
        meter = self.radio_on.get(medium)
        connected = [meter.connected] if meter and meter.radio.tail_s else []
        return dict.fromkeys([self.awake, *connected], wait_s)

    def one_retry(self, medium: str, awake_s: float) -> dict[Tally, float]:
        """The tally increments if a sleeper boots only to connect, and then gives up."""
        online_s = max(0.0, awake_s - self._connect_s)
        return self.one_connection(medium, online_s) | {self._boots: 1}

    def one_transfer(
        self, medium: str, *, transmit_s: float = 0.0, receive_s: float = 0.0, wait_s: float = 0.0
    ) -> dict[Tally, float]:
        """The tally increments if a connected device sends or receives, and waits for its radio."""
        increments: dict[Tally, float] = {self.awake: transmit_s, self._radio_wait: wait_s}
        meter = self.radio_on.get(medium)
        if meter:
            increments |= {meter.transmit_s: transmit_s, meter.receive_s: receive_s}
            if meter.radio.tail_s:
                increments[meter.connected] = transmit_s + receive_s
        return increments

    def idle_w_max(self) -> float:
        """A bound on the power from now until the device's next record."""
        board = self.power.board
        awake = self.awake.running or self._radio_busy or not self.power.sleeps
        total_ma = board.sleep_ma
        if awake:
            total_ma += board.awake_ma + board.reading_ma + board.photograph_ma
        for meter in self.radios.values():
            total_ma += meter.radio.sleep_ma
            if awake or meter.connected.running:
                total_ma += max(meter.radio.listen_ma, meter.radio.receive_ma, meter.radio.tail_ma)
        return 1e-3 * board.volts * total_ma + self.power.self_discharge_w

    @property
    def _attaches_now(self) -> bool:
        """Whether the device has lately switched its modem off between connections."""
        return self._modem_off.running or (self.awake.running and self._wakeup_attached)

    @property
    def _connect_s(self) -> float:
        return self.power.attach_s if self._attaches_now else self.power.connect_s

    def _with_measured_wakeups(
        self, charges: Mapping[str, float], read: Read, wakeup_mc: float
    ) -> dict[str, float]:
        """Replace the charge of the wake-ups that connect. Those that only queue a reading keep theirs."""
        measured = {part: charge if part in IDLE_PARTS else 0.0 for part, charge in charges.items()}
        wakeups = read(self.wakeups)
        measured["wakeups"] = wakeup_mc * wakeups
        measured["awake"] = self.power.board.awake_ma * read(self._offline_work_s)
        boots = read(self._boots)
        # Sensors that are read together share a boot, and a scheduled connection boots without a reading.
        sensing_boots = min(boots, read(self._readings) + read(self._photographs))
        queueing_boots = min(boots - wakeups, sensing_boots)
        if queueing_boots > 0:
            measured["boot"] = charges["boot"] * queueing_boots / boots
            measured["sensing"] = charges["sensing"] * queueing_boots / sensing_boots
        return measured

    def _observe(self, t_s: float, photograph: bool) -> None:
        board = self.power.board
        if photograph:
            self._photographs.add(t_s)
            sensing_s = board.photograph_s
        else:
            self._readings.add(t_s)
            sensing_s = board.reading_s
        if self.power.sleeps and not self.awake.running:
            self._offline_sensing_s.add(t_s, sensing_s)
            if t_s > self._booted_s:  # observations at the same moment share a boot
                self._boots.add(t_s)
                self._booted_s = t_s + board.boot_s


DEVICE_EVENTS = (
    "generated", "worked", "woke", "slept", "modem-off", "radio-connected", "radio-released", "radio-wait",
)  # fmt: skip
"""The records for `DeviceMeter.on_event`."""


def add_airtime(meters: Mapping[str, DeviceMeter], record: Record, over_s: float = 0.0) -> None:
    """Add a `link-usage` record to the radios at both ends."""
    medium = record["link"]
    sender = meters.get(record["source"])
    hearer = meters.get(record["target"])
    if record["airtime_s"] and sender:
        radio = sender.radio_on.get(medium)
        if radio:
            sender.on_transmitted(radio, record["t"], record["airtime_s"], over_s)
    if record["received_s"] and hearer:
        radio = hearer.radio_on.get(medium)
        if radio and hearer.on.running:
            radio.receive_s.add(record["t"], record["received_s"], over_s)
