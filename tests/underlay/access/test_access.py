"""Overlap, capture, back-off, retries and faults on a channel with collisions."""

import gc

import pytest
from msgspec.structs import replace

from bench.published.cell import HUB, Cell
from underlay.access.air import Air, Transmission
from underlay.access.backoff import backoff_of
from underlay.links.link import COLLIDED, CUT, LOST, QUEUE_FULL, LinkSpec
from underlay.radio.access_rules import STANDARDS, Access, Spreading
from underlay.radio.coverage import Coverage
from underlay.radio.motion import Track
from underlay.radio.path_loss import SignalModel

SLOW = LinkSpec(rate_kbps=0.8)
"""100 bytes take a second."""
FAST = LinkSpec(rate_kbps=161, mtu_bytes=96, overhead_bytes=36)
WPAN, WIFI = STANDARDS["802.15.4"], STANDARDS["802.11b"]


def heard_at(*signals_dbm):
    """Places the senders so that the hub hears them this strongly. Its sensitivity is -100 dBm."""
    model = SignalModel(tx_power_dbm=0, sensitivity_dbm=-100, reference_loss_db=0, exponent=2)
    places = {HUB: 0.0} | {str(n): 10 ** (-dbm / 20) for n, dbm in enumerate(signals_dbm)}
    return Coverage(model, {name: Track.through([(0, x, 0)]) for name, x in places.items()}, seed=1)


def survivors(cell, *starts_s):
    cell.play(zip(starts_s, cell.senders, strict=True), 100)
    return "".join(sender for sender, fate in sorted(cell.fates) if fate >= 0)


def usage(cell):
    return {counts.source: counts for counts in cell.channel.take_usage()}


@pytest.mark.parametrize(
    ("starts_s", "left"),
    [((0, 0), ""), ((0, 0.999), ""), ((0, 1), "01"), ((0, 0.9, 1.8), ""), ((0, 0.5, 1.6), "2")],
)
def test_frames_that_overlap_are_lost(starts_s, left):
    cell = Cell(len(starts_s), SLOW, Access())
    assert survivors(cell, *starts_s) == left
    assert sum(counts.collisions for counts in usage(cell).values()) == len(starts_s) - len(left)


@pytest.mark.parametrize(
    ("signals_dbm", "factors", "second_s", "capture_db", "left"),
    [
        pytest.param((-50, -56.1), (12, 12), 0.5, 6, "0", id="the stronger survives"),
        pytest.param((-56.1, -50), (12, 12), 0.5, 6, "1", id="even if it is later"),
        pytest.param((-50, -55.9), (12, 12), 0.5, 6, "", id="too close"),
        pytest.param((-50, -90), (12, 12), 0.5, None, "", id="no capture"),
        pytest.param((-50, -110), (12, 12), 0.5, None, "0", id="an inaudible frame does no harm"),
        pytest.param((-50, -50), (12, 12), 0.91, 6, "1", id="three symbols of the preamble are spare"),
        pytest.param((-50, -50), (12, 12), 0.89, 6, "", id="the fourth is not"),
        pytest.param((-58.9, -50), (7, 12), 0.5, 6, "01", id="different factors coexist"),
        pytest.param((-59.1, -50), (7, 12), 0.5, 6, "1", id="SF7 bears 9 dB"),
        pytest.param((-50, -74.9), (7, 12), 0.5, 6, "01", id="SF12 bears more"),
        pytest.param((-50, -75.1), (7, 12), 0.5, 6, "0", id="SF12 bears 25 dB"),
        pytest.param((-94, -94), (7, 12), 5, 6, "1", id="SF12 reaches further"),
    ],
)
def test_capture(signals_dbm, factors, second_s, capture_db, left):
    spreading = tuple((str(n), Spreading(factor, SLOW)) for n, factor in enumerate(factors))
    access = Access(capture_db=capture_db, spreading_factor=12, spreading=spreading)
    assert survivors(Cell(2, SLOW, access, coverage=heard_at(*signals_dbm)), 0, second_s) == left


def other(start_us, end_us):
    return Transmission("other", frozenset({"me"}), start_us * 1e-6, end_us * 1e-6, end_us * 1e-6)


@pytest.mark.parametrize(
    ("csma", "attempt", "busy_us", "steps_us"),
    [
        pytest.param(WPAN, 0, None, [7 * 320 + 128, 192], id="802.15.4: back-off, check, turnaround"),
        pytest.param(WPAN, 2, None, [7 * 320 + 128, 192], id="802.15.4: a retry starts afresh"),
        pytest.param(WPAN, 0, (0, 2300), [7 * 320 + 128, 15 * 320 + 128, 192], id="802.15.4: busy once"),
        pytest.param(
            WPAN, 0, (0, 1e6), [n * 320 + 128 for n in (7, 15, 31, 31, 31)], id="802.15.4: gives up"
        ),
        pytest.param(WIFI, 0, None, [50 + 31 * 20], id="DCF: DIFS and back-off"),
        pytest.param(WIFI, 2, None, [50 + 127 * 20], id="DCF: retries double the window"),
        pytest.param(WIFI, 6, None, [50 + 1023 * 20], id="DCF: up to its limit"),
        pytest.param(WIFI, 0, (250, 1250), [670, 1000 + 50], id="DCF: a busy medium freezes the count"),
        pytest.param(WIFI, 0, (660, 1660), [670], id="DCF: the last slot is too late to notice"),
    ],
)
def test_the_longest_back_off(csma, attempt, busy_us, steps_us):
    air = Air(Access(csma=csma))
    backoff = backoff_of(csma, air)
    wait = backoff.wait("me", 0.0, attempt, lambda _: 0.9999)
    first_s = next(wait)
    if busy_us:
        air.begin(frame := other(*busy_us))
        backoff.on_carrier(frame)
    assert [first_s, *wait] == pytest.approx([sum(steps_us[: n + 1]) * 1e-6 for n in range(len(steps_us))])


@pytest.mark.parametrize("csma", [WPAN, WIFI])
def test_a_lone_sender_gets_the_net_rate(csma):
    assert Cell(1, FAST, Access(csma=csma)).saturate(300, 192) == pytest.approx(161 * 96 / 132, rel=0.02)


@pytest.mark.parametrize("csma", [WPAN, WIFI])
@pytest.mark.parametrize(("hidden", "left"), [(False, "01"), (True, "")])
def test_listening_does_not_help_hidden_terminals(csma, hidden, left):
    cell = Cell(2, LinkSpec(rate_kbps=100), Access(csma=replace(csma, retries=0)), hidden=hidden)
    assert survivors(cell, 0, 0.004) == left


def test_retries_repair_a_weak_signal_and_deliver_once():
    cell = Cell(1, FAST, Access(csma=WIFI), coverage=heard_at(-100))
    assert cell.poisson(1, 300, 50) == 1
    sender, hub = usage(cell).values()
    assert len(cell.fates) == sender.transmissions - sender.retries == 300
    assert sender.retries == pytest.approx(300 / 0.9**2 - 300, rel=0.3)
    assert hub.airtime_s > 300 * WIFI.ack_s


def test_a_packet_is_abandoned_with_its_first_failed_fragment():
    cell = Cell(1, FAST, Access(csma=WPAN), coverage=heard_at(-120))
    cell.play([(0, "0")], 500)
    (sender,) = usage(cell).values()
    assert (cell.fates, sender.transmissions, sender.retries, sender.abandoned) == ([("0", LOST)], 4, 3, 1)


def test_one_more_collision_changes_no_other_packet():
    def fates(*more):
        cell = Cell(2, replace(FAST, loss_ratio=0.3, delay_ms=5, jitter_ms=5), Access(csma=WPAN), hidden=True)
        cell.play([*((n, "0") for n in range(30)), *more], 96)
        return [fate for sender, fate in cell.fates if sender == "0"]

    assert [n for n, (a, b) in enumerate(zip(fates(), fates(*[(4, "1")] * 5), strict=True)) if a != b] == [4]


@pytest.mark.parametrize(("second_s", "fate"), [(0.4, COLLIDED), (0.6, 1.6)])
def test_a_crash_ends_the_transmission_and_empties_the_queue(second_s, fate):
    cell = Cell(2, SLOW, Access(), hidden=True)
    cell.events.at(0.5, cell.channel.cut, [("0", HUB)], True)
    cell.events.at(0.55, cell.channel.cut, [("0", HUB)], False)
    cell.play([(0, "0"), (0, "0"), (second_s, "1"), (5, "0")], 100)
    assert cell.fates == [("0", CUT), ("0", CUT), ("1", fate), ("0", 6)]
    assert usage(cell)["0"].airtime_s == 1.5


@pytest.mark.parametrize("csma", [None, WPAN, WIFI])
def test_every_packet_has_one_fate_under_cuts_and_leaves_no_cycles(csma):
    """The ether runs without the garbage collector."""
    cell = Cell(
        3,
        replace(FAST, duty_cycle_ratio=0.5, duty_cycle_period_s=0, queue_bytes=400),
        Access(csma=csma),
        hidden=True,
    )
    for n in range(300):
        cell.events.at(n * 0.0171, cell.channel.cut, [("0", HUB), (HUB, "0"), (HUB, "1")], n % 2 == 0)
    gc.collect()
    gc.disable()
    try:
        assert 0 < cell.poisson(0.04, 400, 150) < 1
        assert len(cell.fates) == 400
        assert sum(type(tracked) is Transmission for tracked in gc.get_objects(generation=0)) < 5
    finally:
        gc.enable()


def test_the_duty_cycle_holds_and_breaks_lockstep():
    cell = Cell(2, replace(SLOW, duty_cycle_ratio=0.01, duty_cycle_period_s=0, queue_bytes=1000), Access())
    cell.play([(0, "0"), (0, "1")] * 12, 100)
    assert [fate for _, fate in cell.fates[:4]] == [QUEUE_FULL, QUEUE_FULL, COLLIDED, COLLIDED]
    assert cell.delivered >= 14
    assert 1001 <= cell.events.now <= 1100
