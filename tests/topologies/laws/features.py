"""The features from which `generator` builds a spec. Each adds a few keys.

Every network has cam1 to cam4, relay1, the hub and the sink. With `own-names`, the generator renames them
last. Times are multiples of the sensors' period, so a feature means the same with a reading every two seconds
and with one every quarter of an hour.
"""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from random import Random

from topologies.spec.architectures.caching import STOCK_OPTIONS

INPUTS = Path(__file__).parent / "inputs"
SURVEY = INPUTS / "survey.csv"
FLOODING = Path(__file__).parents[3] / "examples" / "flooding.py"
PERIODS_S = {"seconds": 2, "minutes": 60, "odd-period": 146, "quarter-hours": 900}
WARMUP_PERIODS, STOP_PERIODS, DEADLINE_PERIODS = 2, 14, 3
CAMS = ("cam1", "cam2", "cam3", "cam4")
OWN_NAMES = {
    "cam1": "north_bed",
    "cam2": "bench12",
    "cam3": "cart",
    "cam4": "a7",
    "cam*": "birdhouses",
    "relay1": "mast",
    "relay*": "mast",
    "hub": "pump-house",
}
_FAST_RADIOS = ("wifi", "halow", "cellular", "802.15.4", "ble")
"""On LoRa, a TLS handshake takes longer than any deadline."""
TIERS = ("paxos", "primary-backup", "sharded")


class Draw:
    """One feature's random numbers, which stay the same when other features are added or removed."""

    def __init__(self, case, name):
        self.rng = Random(f"{case.seed} {name}")
        self.names = case.names
        self.period_s = case.period_s

    def time_s(self):
        """A time in the measurement window."""
        return round(self.rng.uniform(WARMUP_PERIODS, STOP_PERIODS - 2) * self.period_s, 2)

    def device(self):
        device = self.rng.choice(("hub", "hub", "relay1", "sink", "cam1", "cam4", "store1", "store2"))
        if device.startswith("store") and not any(tier in self.names for tier in TIERS):
            return "sink"
        return device

    def links(self):
        return self.rng.choice(({"between": ["hub", "sink"]}, {"devices": "cam4"}, {"devices": "relay1"}))


@dataclass(frozen=True)
class Feature:
    keys: dict | Callable[[Draw], dict]
    axis: str | None = None
    """A spec has at most one feature of each axis."""
    needs: tuple[str, ...] = ()
    """The spec must also have one of these features."""


REQUIRED_AXES = ("period", "architecture", "network", "radio")


def _period(period_s):
    keys = {
        "warmup_s": WARMUP_PERIODS * period_s,
        "deadline_s": DEADLINE_PERIODS * period_s,
        "duration_s": (STOP_PERIODS + DEADLINE_PERIODS) * period_s,
        "usage_interval_s": period_s // 2,  # The default depends on the cool-down.
        "sensor": [{"kind": "temperature", "period_s": period_s}],
    }
    return Feature(keys, axis="period")


def _architecture(name, **tables):
    return Feature({"architectures": [name], **tables}, axis="architecture")


def _shape(shape, **keys):
    return Feature({"network": {"shape": shape, "birdhouses": 4, "relays": 1} | keys}, axis="network")


def _radio(**keys):
    return {"links": {"radio": keys}}


def _channel(draw, **keys):
    """Keys that need a channel. They include `shared` only where the default gives private links."""
    if {"ble", "cellular", "survey", "own-names"}.intersection(draw.names):
        keys["shared"] = True
    return _radio(**keys)


def _family(*profiles):
    return Feature(lambda draw: _radio(profile=draw.rng.choice(profiles)), axis="radio")


def _lorawan(draw):
    profile = draw.rng.choice(("lorawan-sf7", "lorawan-sf8"))
    if {"line", "ring", "grid"}.intersection(draw.names):  # A LoRaWAN mesh has private links by default.
        return _radio(profile=profile, shared=True)
    return _channel(draw, profile=profile)


def _own_link(**keys):
    return {"link": [{"between": ["cam1", "relay1"], **keys}]}


def _device(devices, **keys):
    return {"device": [{"devices": devices, **keys}]}


def _sensor(periods, **keys):
    return lambda draw: {"sensor": [{"period_s": periods * draw.period_s, **keys}]}


def _urgent(draw):
    """cam1 has alarms, and clips of which its queue holds two, or one of any other photograph."""
    alarm = {"kind": "alarm", "payload_bytes": 20, "period_s": 1.3 * draw.period_s, "urgent": True}
    clip = {"kind": "clip", "payload_bytes": 3000, "period_s": 1.7 * draw.period_s}
    queue_bytes = 70_000 if "photographs" in draw.names else 7000
    return {
        "sensor": [alarm | {"devices": ["cam1", "cam3"]}, clip | {"devices": "cam1"}],
        "device": [{"devices": "cam1", "queue_bytes": queue_bytes}],
    }


def _options(**choices):
    """One of the tables that are given for the spec's architecture."""
    return lambda draw: {
        name: draw.rng.choice(tables) for name, tables in choices.items() if name in draw.names
    }


def _placed(draw):
    """Close enough for every radio."""
    devices = [
        {"devices": name, "position_m": [draw.rng.randint(0, 5), draw.rng.randint(0, 5)]}
        for name in (*CAMS, "relay*", "hub")
    ]
    return {"device": devices}


def _positions(draw):
    return _channel(draw, signal={}) | _placed(draw)


def _relief(draw):
    devices = [
        {"devices": name, "altitude_m": 100 + draw.rng.randint(0, 3) / 10}
        for name in (*CAMS, "relay*", "hub")
    ]
    return {"device": devices, "terrain": {"altitude_error_m": 0.1}}


def _walk(distance_m):
    def keys(draw):
        points = [[0, 1, 1], [7 * draw.period_s, distance_m, 1], [STOP_PERIODS * draw.period_s, 1, 1]]
        return _device("cam3", track={"points": points})

    return keys


def _out_of_range(draw):
    return _walk(200)(draw) | _radio(signal={"range_m": 100})


def _roaming(draw):
    access_points = ["relay*", "hub"]
    return {"roaming": {"devices": "cam3", "access_points": access_points, "interval_s": draw.period_s / 10}}


def _job(**keys):
    """The cool-down is set, because the laws expect the same measurement window in every case."""
    return lambda draw: {
        "cooldown_s": DEADLINE_PERIODS * draw.period_s,
        "job": [{"job": "hourly", "epoch_s": draw.period_s, **keys}],
    }


def _clients(draw):
    client = {"devices": draw.rng.choice(("sink", "hub")), "keys": 4}
    pace = draw.rng.choice(({"rate_per_s": 1 / draw.period_s}, {"think_s": draw.period_s}))
    return {"client": [client | pace]}


def _viewers(draw):
    viewer = {"devices": draw.rng.choice(("sink", "hub")), "count": 2, "rate_per_s": 1 / draw.period_s}
    return {"viewer": [viewer | {"distribution": draw.rng.choice(("uniform", "zipf"))}]}


def _moved_broker(draw):
    return {"star": {"broker": draw.rng.choice(("sink", "sink", "relay1", "cam1", "storage"))}}


def _subscribed_viewers(draw):
    return _viewers(draw) | {"star": {"viewers_stay_subscribed": True}}


def _change(kind, **keys):
    return lambda draw: {"change": [{"kind": kind, "at_s": draw.time_s(), **keys}]}


def _traffic(draw):
    """One small datagram in each period."""
    flow = {"source": "cam2", "target": "sink", "packet_bytes": 32}
    return {"traffic": [flow | {"rate_kbps": max(0.001, 0.256 / draw.period_s)}]}


def _fault(kind, keys, ended_by=None):
    """It ends after `for_s`, by a fault of the kind `ended_by`, or never."""

    def tables(draw):
        fault = {"name": kind, "kind": kind, "at_s": draw.time_s()} | keys(draw)
        for_s = draw.rng.choice((0.2, 2, 5, 5, 20)) * draw.period_s
        ending = draw.rng.choice(("never", "for_s", "for_s", "fault"))
        if ending == "never":
            return {"fault": [fault]}
        if ending == "for_s" or ended_by is None:
            return {"fault": [fault | {"for_s": for_s}]}
        target = {key: fault[key] for key in ("device", "devices", "between", "service") if key in fault}
        end = {"name": f"end-of-{kind}", "kind": ended_by, "at_s": fault["at_s"] + 4 * draw.period_s}
        return {"fault": [fault, end | target]}

    return tables


def _on_device(**keys):
    return lambda draw: {"device": draw.device(), **keys}


def _on_links(**keys):
    return lambda draw: draw.links() | keys


def _damaged_disk(kind):
    """The damage shows at the next start."""

    def tables(draw):
        fault = {"device": draw.device(), "at_s": draw.time_s()}
        crash = {"name": f"crash-at-{kind}", "kind": "crash", "for_s": draw.period_s}
        return {"fault": [fault | crash, fault | {"name": kind, "kind": kind}]}

    return tables


def _bad_sensor(draw):
    mode = draw.rng.choice(("stuck", "offset", "drift", "noise", "spikes"))
    if "on-off" in draw.names or ("counter" in draw.names and mode == "noise"):
        mode = "stuck"
    amounts = (-7, 900) if "counter" in draw.names else (-7.5, 900)
    amount = {} if mode == "stuck" else {"amount": draw.rng.choice(amounts)}
    return {"devices": draw.rng.choice(("cam2", "cam4", "*")), "mode": mode} | amount


def _site_fault(draw):
    site = {"name": "shed", "devices": ["relay1", "cam2"]}
    fault = {"name": "shed", "kind": "crash", "site": "shed", "for_s": 4 * draw.period_s}
    return {"site": [site], "fault": [fault | {"at_s": draw.time_s()}]}


def _triggered_fault(draw):
    fault = {"name": "triggered", "kind": "crash", "device": draw.device(), "for_s": 4 * draw.period_s}
    return {"fault": [fault | {"at_s": draw.time_s(), "when": {"event": "generated"}}]}


def _random_faults(draw):
    times = {"mtbf_s": 15, "for_s": 2, "from_s": WARMUP_PERIODS, "to_s": STOP_PERIODS}
    table = {key: periods * draw.period_s for key, periods in times.items()}
    return {"random_fault": [table | {"name": "random", "devices": ["cam1", "relay1", "hub"]}]}


def _slow_radio(draw):
    """About the lowest rate to which a Wi-Fi pair can fall. Narrow links are slower already."""
    changes = {"delay_ms": 900} if "narrow-links" in draw.names else {"rate_kbps": 1.5}
    return {"name": "slow-radio", "devices": "cam4", "changes": changes}


def _small_battery(draw):
    """An ESP32-CAM draws over 100 mA, so it runs out before the cool-down."""
    return _device("cam2", profile="esp32-cam", battery_mah=100 * draw.time_s() / 3600)


def _offload(draw):
    """The worker is remote. A sensor that works for itself would send nothing."""
    options = {
        "at": draw.rng.choice(("hub", "relay", "sink")),
        "result_to": draw.rng.choice(("sensor", "sensor", "hub", "sink")),
        "work_s": draw.period_s / 100,
        "result_bytes": 8,
    }
    return {"architectures": ["offload"], "offload": options}


def _work_by_kind(draw):
    """The other kinds take no time."""
    return _sensor(2, kind="frame", payload_bytes=40, devices="cam1")(draw) | {
        "offload": {"work_s": {"frame": draw.period_s / 10}}
    }


def _actuator_behind_nat(draw):
    """It has no sensor, so only its keep-alive holds the NAT open for the results."""
    return {
        "offload": {"at": "sink", "result_to": draw.rng.choice(("hub", "relay1"))},
        "links": {"backhaul": {"nat": True, "nat_tcp_timeout_s": 255}},
    }


def _cascade(draw):
    return {"cascade": [{"name": "wear", "devices": ["cam1", "relay1"], "wear_bytes": 2000}]}


BASES = {
    **{name: _period(period_s) for name, period_s in PERIODS_S.items()},
    "star": _architecture("star"),
    "caching": _architecture("caching"),
    "gossip": _architecture("gossip"),
    "unconfirmed": _architecture("unconfirmed"),
    "offload": Feature(  # A duty cycle's silence outlasts the 30 s for which its connections wait.
        _offload, axis="architecture", needs=("wifi", "halow", "802.15.4", "ble", "cellular")
    ),
    "own-protocol": _architecture(
        "mine",
        protocol={"flooding": {"file": str(FLOODING)}},
        variant={"mine": {"of": "flooding", "options": {"hops_max": 8}}},
    ),
    "spokes": _shape("star"),
    "tree": _shape("tree", relays=2, uplinks=2),
    "line": _shape("line"),
    "ring": _shape("ring"),
    "grid": _shape("grid"),
    "survey": Feature(
        {"network": {"shape": "file", "file": str(SURVEY), "survey": {"one_way": True}}}, "network"
    ),
    "own-names": Feature({"network": {"shape": "file", "file": str(INPUTS / "nursery.json")}}, "network"),
    "wifi": _family("wifi-good"),
    "halow": _family("802.11ah"),
    "802.15.4": _family("802.15.4", "802.15.4-6lowpan"),
    "ble": _family("ble"),
    "lora": _family("lora-sf7", "lora-sf8"),
    "lorawan": Feature(_lorawan, axis="radio"),
    "cellular": _family("lte", "lte-m", "nb-iot"),
}

# None of these should delay or lose an observation.
ADDITIONS = {
    "options": Feature(
        _options(
            star=({"qos": 2}, {"standby": True}, {"durable_queue": True}, {"durable_broker": True}),
            caching=({"part_bytes": 256}, {"caches": "relays"}, {"observe": False}, {"durable_log": True}),
            gossip=({"pictures": "everywhere"}, {"eager_max": 2}),
            unconfirmed=({"spread_s": 0.4},),
        ),
        needs=("star", "caching", "gossip", "unconfirmed"),
    ),
    "all-subscribe": Feature({"subscribers": "all"}),
    "events": Feature(_sensor(3, kind="humidity", trigger="motion", devices=["cam2", "cam4"])),
    "replayed-file": Feature(_sensor(2.3, file=str(INPUTS / "nursery.csv"), devices="cam3")),
    "log": Feature(
        {
            "sensor": [
                {"kind": "visit", "trigger": "file", "file": str(INPUTS / "visits.csv"), "devices": "cam3"}
            ]
        }
    ),
    "own-quantity": Feature(_sensor(2, kind="water_level", unit="cm", range=[-20, 340], devices="cam2")),
    "own-deadline": Feature(
        lambda draw: _sensor(
            1.7, kind="alarm", payload_bytes=20, devices="cam2", deadline_s=2 * draw.period_s
        )(draw)
    ),
    "on-off": Feature(_sensor(1, kind="running", curve="on-off", devices="cam4")),
    "counter": Feature(_sensor(2, kind="parts", curve="counter", range=[0, 2400], devices=["cam2", "cam4"])),
    "small-tcp": Feature({"tcp": {"segment_bytes": 200, "window_segments": 2}}),
    "route-repair": Feature(lambda draw: {"route_convergence_s": draw.rng.choice((0.5, "babel", "olsrd"))}),
    "shared-channel": Feature(_radio(shared=True), axis="air"),
    "private-links": Feature(_radio(shared=False), axis="air"),
    "sensing-range": Feature(
        lambda draw: _channel(draw, sensing_hops=draw.rng.choice((1, 3))),
        axis="air",
        needs=("wifi", "halow", "802.15.4"),
    ),
    "own-profile": Feature(
        lambda draw: _own_link(profile=draw.rng.choice(("wifi-good", "802.11ah"))), axis="own-link"
    ),
    "cable": Feature({"link": [{"between": ["cam1", "sink"], "profile": "ethernet-100m"}]}),
    "second-radio": Feature(
        {"channel": [{"name": "yard", "profile": "wifi-good", "members": ["cam1", "cam2", "hub"]}]}
    ),
    "satellite": Feature({"links": {"backhaul": {"profile": "leo"}}}),
    "placed-radios": Feature(_placed),
    "positions": Feature(_positions, axis="air"),
    "motion": Feature(_walk(6), axis="track", needs=("positions",)),
    "terrain": Feature(_relief, axis="track", needs=("positions",)),
    "receive-windows": Feature({"lorawan": {"receive_delay_s": 5, "rx2_spreading_factor": 9}}),
    "roaming": Feature(_roaming, needs=("positions",)),
    "sleep": Feature(
        lambda draw: _device("cam4", sleep=draw.rng.choice((True, {"interval_s": draw.period_s}))),
        axis="sleep",
    ),
    "tls": Feature(lambda draw: {"tls": draw.rng.choice((True, "resumed"))}, needs=_FAST_RADIOS),
    "kept-connection": Feature(
        _device("cam4", sleep=True) | {"star": {"keep_connection": True}}, axis="sleep", needs=("star",)
    ),
    "measured-wakeup": Feature(_device("cam4", sleep=True, power={"wakeup_mc": 200}), axis="sleep"),
    "listen-windows": Feature(_device("relay1", listen_ratio=0.1, radio={"listen_window_s": 0.01})),
    "solar": Feature(
        _device("cam*", panel_w=2, battery_mah=2000, power={"sleep_ma": 0.5})
        | {"sun": {"month": 6}, "lifetime": {"shade_ratio": 0.2}}
    ),
    "hardware": Feature(
        _device(["hub", "sink"], profile="raspberry-pi", enforce_profile=True)
        | {"fabric": {"disk_sync_ms": 4}}
    ),
    "clocks": Feature(_device(["cam2", "cam4", "sink"], clock_offset_s=0.3, drift_ppm=40)),
    "paxos": Feature({"storage": {"kind": "paxos", "hosts": 3}}, axis="storage"),
    "primary-backup": Feature({"storage": {"kind": "primary-backup", "hosts": 3}}, axis="storage"),
    "sharded": Feature({"storage": {"kind": "sharded", "hosts": 3, "groups": 2}}, axis="storage"),
    "two-gateways": Feature({"storage": {"gateways": 2}}, needs=TIERS),
    "retention": Feature({"storage": {"keep_days": 30}}, needs=TIERS),
    "routes": Feature(
        {
            "gateway": {
                "route": [{"to": "upstream", "device": "cam1", "continue": True}, {"to": "store"}],
                "destination": {"upstream": {"type": "gateway", "device": "hub"}},
            },
            "gateways": {
                "hub": {"unmatched": "log", "destination": {"log": {"type": "lines", "file": "log.jsonl"}}}
            },
        },
        needs=TIERS,
    ),
    "job": Feature(_job()),
    "job-on-the-way": Feature(_job(on_the_way=True)),
    "clients": Feature(_clients, needs=TIERS),
    "join": Feature(_change("join"), needs=("sharded",)),
    "leave": Feature(_change("leave", group="g2"), needs=("sharded",)),
    "replace": Feature(_change("replace", host="store2"), needs=TIERS),
    "switch-on": Feature(_change("switch-on", devices="cam2")),
    "traffic": Feature(_traffic),
    "viewers": Feature(_viewers, axis="viewers", needs=("star", "caching", "gossip")),
    "subscribed-viewers": Feature(_subscribed_viewers, axis="viewers", needs=("star",)),
    "moved-broker": Feature(_moved_broker, needs=("star",)),
    "work-by-kind": Feature(_work_by_kind, needs=("offload",)),
    "actuator-behind-nat": Feature(_actuator_behind_nat, needs=("offload",)),
}

# These may do so without any fault.
HARDSHIPS = {
    "no-session": Feature(_options(star=({"qos": 0}, {"persistent": False})), needs=("star",)),
    "small-buffers": Feature(
        _options(
            star=({"queue_bytes": 300}, {"broker_queue_bytes": 300}),
            caching=({"log_bytes": 100},),
            gossip=({"memory_bytes": 3000},),
        ),
        needs=("star", "caching", "gossip"),
    ),
    "photographs": Feature(_sensor(STOP_PERIODS - WARMUP_PERIODS, kind="photograph", devices="cam1")),
    "urgent": Feature(_urgent),
    "small-queue": Feature(_device("cam2", queue_bytes=100)),
    "stock-coap": Feature({"caching": STOCK_OPTIONS}, needs=("caching",)),
    "lossy-links": Feature(lambda draw: _radio(loss_ratio=0.2, burst_frames=draw.rng.choice((1, 5)))),
    "own-loss": Feature(_own_link(loss_ratio=0.3), axis="own-link"),
    "small-battery": Feature(_small_battery),
    "narrow-links": Feature(lambda draw: _radio(rate_kbps=2 / draw.period_s, queue_bytes=1500)),
    "packet-queue": Feature(_own_link(queue_packets=2), axis="own-link"),
    "nat": Feature(
        lambda draw: {
            "links": {
                draw.rng.choice(("radio", "backhaul")): {
                    "nat": True,
                    "nat_udp_timeout_s": draw.rng.choice((5, 65)),
                    "nat_tcp_timeout_s": draw.rng.choice((255, 1800)),
                }
            }
        }
    ),
    "long-delay": Feature(_radio(delay_ms=400)),
    "simple-radio": Feature(
        lambda draw: (
            _channel(draw, deaf_backoff=True, sends_all_fragments=True) | {"profile_loss": {"802.15.4": 0.01}}
        ),
        needs=("802.15.4",),
    ),
    "airtime-budget": Feature(_radio(duty_cycle_ratio=0.5, duty_cycle_period_s=5)),
    "modem-off": Feature(
        _device("cam4", sleep=True, radio={"modem": "off"}), axis="sleep", needs=("cellular",)
    ),
    "long-batch": Feature(_device("cam4", sleep={"batch": 11}), axis="sleep"),
    "out-of-range": Feature(_out_of_range, axis="track", needs=("positions",)),
}

FAULTS = {
    "crash": _fault("crash", _on_device(), ended_by="restart"),
    "pause": _fault("pause", _on_device(), ended_by="resume"),
    "empty-battery": _fault(
        "empty-battery", lambda draw: {"device": draw.rng.choice(CAMS)}, ended_by="recharge"
    ),
    "stop-service": _fault("stop-service", _on_device(service="nodes"), ended_by="start-service"),
    "slow-device": _fault("slow-device", _on_device(cpu_share=0.001)),
    "skew-clock": _fault(
        "skew-clock", lambda draw: {"device": draw.device(), "offset_s": draw.rng.choice((-90, 3600))}
    ),
    "slow-disk": _fault(
        "slow-disk", lambda draw: {"device": draw.device(), "commit_ms": min(1200 * draw.period_s, 600_000)}
    ),
    "bad-sensor": _fault("bad-sensor", _bad_sensor),
    "fail-disk": _fault("fail-disk", _on_device(), ended_by="restart"),
    "lose-disk": _damaged_disk("lose-disk"),
    "rot-disk": _damaged_disk("rot-disk"),
    "link-down": _fault("link-down", _on_links(), ended_by="link-up"),
    "one-way-cut": _fault("one-way-cut", lambda draw: {"between": draw.rng.sample(["hub", "sink"], 2)}),
    "partition": _fault("partition", lambda draw: {"groups": [[draw.device()]]}, ended_by="heal"),
    "degrade": _fault("degrade", lambda _: {"between": ["hub", "sink"], "changes": {"loss_ratio": 0.4}}),
    "slow-radio": _fault("degrade", _slow_radio),
    "duplicate-frames": _fault("duplicate-frames", _on_links(ratio=0.3)),
    "reorder-frames": _fault("reorder-frames", _on_links(ratio=0.3)),
    "corrupt-frames": _fault("corrupt-frames", _on_links(ratio=0.3)),
    "site-fault": _site_fault,
    "triggered-fault": _triggered_fault,
    "random-faults": _random_faults,
    "cascade": _cascade,
}

FEATURES = BASES | ADDITIONS | HARDSHIPS | {name: Feature(keys) for name, keys in FAULTS.items()}

INCOMPATIBLE = {
    ("all-subscribe", "sleep"): "needs the network at any time",
    ("all-subscribe", "long-batch"): "needs the network at any time",
    ("all-subscribe", "kept-connection"): "needs the network at any time",
    ("job-on-the-way", "kept-connection"): "cannot sleep",
    ("all-subscribe", "measured-wakeup"): "needs the network at any time",
    ("job-on-the-way", "measured-wakeup"): "cannot sleep",
    ("job-on-the-way", "sleep"): "cannot sleep",
    ("job-on-the-way", "long-batch"): "cannot sleep",
    ("all-subscribe", "modem-off"): "needs the network at any time",
    ("job-on-the-way", "modem-off"): "cannot sleep",
    ("primary-backup", "replace"): "does not support replace",
    ("no-session", "two-gateways"): "requires persistent sessions",
    ("private-links", "simple-radio"): "applies only to a channel",
    ("survey", "sensing-range"): "measurements decide",
    ("line", "roaming"): "stations do not forward",
    ("line", "lorawan"): "a LoRa mesh needs",
    ("ring", "lorawan"): "a LoRa mesh needs",
    ("grid", "lorawan"): "a LoRa mesh needs",
}
"""Pairs that are refused, each with the reason that the error must give."""

TOO_SLOW = (
    *(
        {"quarter-hours", "gossip", name}
        for name in ("motion", "out-of-range", "roaming", "lora", "lorawan", "narrow-links")
    ),
    *({"quarter-hours", "star", name} for name in ("all-subscribe", "options")),
)
"""These keep timers of a few seconds at any period (docs/reference/architecture-rules.md),
so hours of them take up to a minute to check. They meet at the shorter periods."""

DISCONNECTED = {"ring", "second-radio", "roaming"}
"""Each of the last two makes stations, which forward nothing. Together they cut the ring in two places."""
