"""Two independent mistakes in a spec give exactly the errors that each gives alone."""

import tomllib
from functools import cache

import pytest

import topologies
from topologies.spec.reader import put
from underlay.errors import InputError

VALID = """
    duration_s = "10m"
    architectures = ["star", "mine"]
    variant.mine = {of = "star", options.keepalive_s = 30}
    network = {shape = "tree", birdhouses = 4}
    links.radio = {profile = "wifi-edge", loss_ratio = 0.1}
    storage = {kind = "paxos", hosts = 3}
    device = [{devices = "cam1", battery_j = 9000}]
    sensor = [
        {kind = "temperature", period_s = 10},
        {kind = "co2", period_s = 10, unit = "ppm", range = [400, 900]},
    ]
    client = [{devices = "hub", rate_per_s = 1}]
    traffic = [{source = "cam1", target = "hub", rate_kbps = 1}]
    fault = [
        {name = "first", kind = "crash", device = "store1", at_s = 200, for_s = 20},
        {after = "first", kind = "crash", device = "cam2"},
    ]
    random_fault = [{devices = "cam*", mtbf_s = 900, mttr_s = 10}]
    expect.delivery_ratio = ">= 0.9"
"""
MISSPELLED = {
    "duration_s": "duraton_s",
    "links.radio.loss_ratio": "los_ratio",
    "sensor[0].period_s": "interval_s",
    "fault[0].for_s": "duration_s",
    "random_fault[0].mtbf_s": "mtfb_s",
}
WRONG = {
    # Types, ranges and durations
    "name": "my garden",
    "network.birdhouses": "4",
    "storage.keep_days": 0,
    "device[0].cpu_share": 50,
    "client[0].count": 1.5,
    "traffic[0].start_s": "soon",
    "variant.mine.options.keepalive_s": "1h30",
    "expect.on_time_ratio": True,
    "fault[0].at_s": "1h",
    "sensor[1].period_s": "00:02:00",
    # Unknown names
    "architectures[0]": "stra",
    "links.radio.profile": "wify",
    "links.storage.profile": "ethernet",
    "device[0].profile": "pi",
    "sensor[0].kind": "temprature",
    "sensor[0].devices": "cam99",
    "fault[0].kind": "crahs",
    "fault[0].device": "store9",
    "fault[1].after": "frist",
    "expect.delivery_rate": ">= 0.9",
    # Keys that contradict others
    "storage.replicas": 5,
    "device[0].battery_mah": 2000,
    "sensor[0].jitter_s": 20,
    "client[0].think_s": 1,
    "traffic[0].protocol": "tcp",
    "fault[0].count": 2,
    "fault[0].times": 3,
    "random_fault[0].for_s": 5,
}
MISTAKES = [*MISSPELLED, *WRONG]
WAITS_FOR = {
    "sensor[0].devices": "network.birdhouses",
    "fault[0].device": "network.birdhouses",
}
"""The mistakes that cannot be judged until another is corrected."""


@cache
def errors_with(*mistakes):
    raw = tomllib.loads(VALID)
    for key in mistakes:
        if key in WRONG:
            put(raw, key, WRONG[key])
        else:
            rename(raw, key, MISSPELLED[key])
    try:
        topologies.check(raw)
    except InputError as error:
        return sorted(str(single) for single in error.errors)
    return []


def rename(table, key, new_name):
    *parents, name = key.replace("[0]", "").split(".")
    for parent in parents:
        table = table[parent]
        if isinstance(table, list):
            table = table[0]
    table[new_name] = table.pop(name)


def expected_errors(*mistakes):
    judged = [key for key in mistakes if WAITS_FOR.get(key) not in mistakes]
    return sorted(error for key in judged for error in errors_with(key))


@pytest.mark.parametrize("first", MISTAKES)
def test_a_mistake_neither_hides_nor_causes_another_error(first):
    assert len(errors_with(first)) == 1
    for second in MISTAKES[: MISTAKES.index(first)]:
        assert errors_with(first, second) == expected_errors(first, second), second


def test_all_mistakes_together():
    assert errors_with() == []
    assert errors_with(*MISTAKES) == expected_errors(*MISTAKES)


def test_retention_without_a_tier_hides_no_device():
    with pytest.raises(InputError) as caught:
        topologies.check({"seed": -1, "storage": {"keep_days": 1}, "device": [{"devices": "cam99"}]})
    assert [error.key for error in caught.value.errors] == ["seed", "storage.keep_days", "device[0].devices"]


def test_an_invalid_battery_cascade_needs_no_load_limit():
    with pytest.raises(InputError) as caught:
        topologies.check({"cascade": [{"kind": "empty-battery", "devices": "cam*", "window_s": 0}]})
    assert [error.key for error in caught.value.errors] == ["cascade[0].window_s"]
