"""For each cause that the ledger can name, an edit of the spec that removes it and little else.

A remedy need not be possible in the field, and shares no code with `why --test`. It edits only the devices
and tables that the finding names, so a wrong place or a wrong key fails like a wrong cause.
"""

import re
from copy import deepcopy

from tests.topologies.laws.generator import merged

NOT_IN_THE_SPEC = {
    "the user's protocol": ("held", "not-sent-on", "not-delivered", "discarded"),
    "the user's programs": ("not-read", "not-printed", "in-program", "altered"),
    "a bug, or the machine": ("missing", "machine"),
    "no cause is named": ("unknown",),
}
FAST_KBPS = 100_000
PLENTY = 10**8


def without_cause(spec, findings, named_in):
    """A copy of `spec` without the cause of these findings, which come from a run of `named_in`."""
    spec = deepcopy(spec)
    for finding in findings:
        while finding.behind and finding.behind.cause in REMEDIES and not finding.faults:
            finding = finding.behind  # "The hub was down, so the queue overflowed" blames the hub.
        if finding.faults and finding.cause != "convergence":
            _remove_faults(spec, finding, named_in)
        else:
            REMEDIES[finding.cause](spec, finding)
    return spec


def _remove_faults(spec, finding, named_in):
    for fault in finding.faults:
        kind = "rot-disk" if fault.cause == "disk-damaged" else fault.kind
        if kind in ("lose-disk", "rot-disk"):  # The trace does not name the table of an instant fault.
            spec["fault"] = [
                entry
                for entry in spec["fault"]
                if (entry["kind"], entry.get("device")) != (kind, fault.subject)
            ]
        for path in fault.tables:
            if path == "device.battery_mah":
                spec["device"].append({"devices": fault.subject, "battery_mah": 10_000})
                continue
            table, name = _table(named_in, path), path.partition("[")[0]
            ending = f"end-of-{table.get('name')}"
            spec[name] = [entry for entry in spec[name] if entry != table and entry.get("name") != ending]


def _table(spec, path):
    for name, index in re.findall(r"(\w+)(?:\[(\d+)\])?", path):
        spec = spec[name][int(index)] if index else spec.setdefault(name, {})
    return spec


def _named_table(spec, finding, pattern=r"links\.\w+|(link|channel)\[\d+\]"):
    paths = [match[0] for key in finding.keys if (match := re.match(pattern, key))]
    assert paths, f"{finding} names no table to change"
    return _table(spec, paths[0])


def _spec(**keys):
    return lambda spec, _: spec.update(merged(spec, keys))


def _link(**keys):
    return lambda spec, finding: _named_table(spec, finding).update(keys)


def _device(**keys):
    return lambda spec, finding: spec.setdefault("device", []).append({"devices": finding.place, **keys})


def _fast(spec, finding):
    table = _named_table(spec, finding)
    table["rate_kbps"] = FAST_KBPS
    # At this rate the links would be private by default, and would refuse the keys of a channel.
    if "members" not in table and table.keys() & {"signal", "sensing_hops", "deaf_backoff", "access"}:
        table["shared"] = True


def _no_loss(spec, finding):
    if "network.file" in finding.keys:
        spec.setdefault("link", [])
        ends = sorted(finding.devices)
        if all(link["between"] != ends for link in spec["link"]):
            spec["link"].append({"between": ends, "loss_ratio": 0})
        return
    table = _named_table(spec, finding)
    table.pop("pair", None)
    table["loss_ratio"] = 0
    if "signal" in table:
        _in_range(spec, finding)


def _no_duty_cycle(spec, finding):
    _link(duty_cycle_ratio=1)(spec, finding)
    _fast(spec, finding)


def _in_range(spec, finding):
    _named_table(spec, finding)["signal"] = {"range_m": 100_000}


def _flat_ground(spec, finding):
    spec["terrain"] = {"flat": True}
    _in_range(spec, finding)


def _ideal_turns(spec, finding):
    table = _named_table(spec, finding)
    table["access"] = "queue"
    for key in ("deaf_backoff", "sends_all_fragments", "sensing_hops"):
        table.pop(key, None)


def _always_listening(spec, finding):
    _device(sleep=False)(spec, finding)
    _named_table(spec, finding).pop("class_a", None)


def _no_rate_limit(spec, finding):
    _named_table(spec, finding, r"gateway\.route\[\d+\]")["rate_limit_per_s"] = PLENTY


def _no_traffic(spec, _):
    spec.pop("traffic", None)


def _no_routes(spec, _):
    spec.pop("gateway", None)


def _no_roaming(spec, _):
    spec.pop("roaming", None)
    spec["route_convergence_s"] = 0


def _small_readings(spec, _):
    for sensor in spec["sensor"]:
        sensor["payload_bytes"] = 50


def _large_queues(spec, finding):
    _device(queue_bytes=PLENTY)(spec, finding)
    for name, key in (("star", "queue_bytes"), ("caching", "log_bytes"), ("gossip", "memory_bytes")):
        spec.get(name, {}).pop(key, None)


def _fault(_, finding):
    raise AssertionError(f"{finding} names no fault")


REMEDIES = {
    **dict.fromkeys(("fault", "not-back", "aftermath", "memory", "disk-lost"), _fault),
    **dict.fromkeys(("convergence", "stale-route", "no-route"), _spec(route_convergence_s=0)),
    "out-of-range": _in_range,
    "terrain": _flat_ground,
    "handover": _no_roaming,
    **dict.fromkeys(("link", "channel", "tcp-handshake"), _fast),
    **dict.fromkeys(("cross-traffic", "channel-traffic"), _no_traffic),
    # Both limit airtime, and a radio that is far over its duty cycle is saturated without one.
    "duty-cycle": _no_duty_cycle,
    **dict.fromkeys(("processor", "receive-buffer"), _device(cpu_share=1)),
    "disk": _device(disk="ssd"),
    **dict.fromkeys(("air", "no-gateway"), _no_loss),
    **dict.fromkeys(("collisions", "busy-channel", "hidden-terminals"), _ideal_turns),
    "nat": _link(nat=False),
    "class-a": _always_listening,
    "window-barred": _link(duty_cycle_ratio=1),
    "listen-window": _device(listen_ratio=1),
    "paging": _device(listen_ratio=1),
    **dict.fromkeys(("sleep-batch", "sleep-schedule", "waking", "backoff", "asleep"), _device(sleep=False)),
    "link-queue": _link(queue_bytes=PLENTY),
    **dict.fromkeys(("delay", "slow-answers"), _link(delay_ms=1, jitter_ms=0)),
    **dict.fromkeys(("round-trips", "windows"), _spec(caching={"window": 64}, gossip={"window_parts": 256})),
    "short-timeout": _spec(caching={"ack_timeout_s": 30}),
    **dict.fromkeys(("slow-start", "behind-pictures", "too-large", "refused"), _small_readings),
    "tcp-window": _spec(tcp={"window_segments": 45}),
    **dict.fromkeys(("worker", "work"), _spec(offload={"work_s": 0})),
    "polling": _spec(caching={"observe": True}),
    "spread": _spec(unconfirmed={"spread_s": 0}),
    "no-connection": _spec(star={"connect_timeout_s": 60, "start_spread_s": 0}),
    "window": _spec(star={"in_flight_max": 1000}),
    "spool": _spec(gateway={"spool_bytes": 10 * PLENTY, "spool_observations": PLENTY}),
    "rate-limit": _no_rate_limit,
    **dict.fromkeys(("queue-full", "evicted"), _large_queues),
    "broker-queue": _spec(star={"broker_queue_bytes": PLENTY, "broker_queue_messages": 10**6}),
    **dict.fromkeys(
        ("no-session", "connection-lost", "stale-connection"),
        _spec(star={"qos": 1, "persistent": True, "durable_broker": True}),
    ),
    "paced": _spec(gossip={"load_ratio": 1}),
    **dict.fromkeys(("dead-letter", "dropped-oldest"), _no_routes),
    "election": _spec(storage={"replicas": 1}),
    "write-window": _spec(gateway={"writes_max": 1024, "batch_observations": 1000}),
}
