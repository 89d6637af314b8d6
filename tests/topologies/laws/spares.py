"""Laws for what a network does not use: a spare medium, the name of a channel, and a further gateway."""

from itertools import pairwise

from tests.topologies.laws.generator import merged
from topologies.network.nat import Barriers
from topologies.planning.building import build_experiment
from topologies.spec.reader import parse_spec
from underlay.paths.hops import hops_of
from underlay.paths.routes import Router, hop_weight

SPARES = (
    {"profile": "lora-sf12"},
    {"profile": "nb-iot", "rate_kbps": 0.2, "nat": True},
    {"profile": "lorawan-sf12"},
)
_UNCHANGED = ("scheduled_ratio", "delivery_ratio_ever", "latency_p50_s", "latency_p99_s", "bytes_on_air")
_STANDBY = ("listen", "radio_asleep")


def a_spare_medium_costs_only_its_standby_current(case, runs):
    spec, spare = _with_spare(case, "spare")
    plain, changed = runs.of(spec).summary, runs.of(spare).summary
    assert {name: changed.row[name] for name in _UNCHANGED} == {name: plain.row[name] for name in _UNCHANGED}
    camera = case.named("cam4")
    before_j, after_j = (summary.energy.by_device[camera].parts_j for summary in (plain, changed))
    assert _without_standby(after_j) == _without_standby(before_j)
    if _experiment(spec).sleep.get(camera):
        assert after_j["listen"] == before_j["listen"]


def the_name_of_a_channel_changes_nothing(case, runs):
    """The names sort before and after that of the fast channel. Chance has no part."""
    first, last = (runs.of(_with_spare(case, name)[1]).summary for name in ("a", "spare"))
    assert {name: first.row[name] for name in _UNCHANGED} == {name: last.row[name] for name in _UNCHANGED}


def a_further_gateway_has_no_better_path(case, runs):
    uplink = {"between": ["hub", "sink"], "profile": "geo", "nat": True}
    keys = {"link": [uplink], "storage": {"kind": "paxos", "hosts": 3, "gateways": 2}}
    spec = merged(case.without("primary-backup", "sharded").spec(), case.named(keys))
    network = _experiment(spec).topology.network
    hops, router, barriers = hops_of(network), Router(network), Barriers(network)
    first_hops, further_hops = (
        {
            sender: (hop.spec, hop.medium.profile)
            for (sender, target), hop in hops.items()
            if target == sink and not sender.startswith("sink")
        }
        for sink in ("sink", "sink2")
    )
    assert further_hops == first_hops
    for camera in case.named(("cam1", "cam4")):
        first, further = (
            sum(hop_weight(hops[pair].spec) for pair in pairwise(router.path(camera, sink)))
            for sink in ("sink", "sink2")
        )
        assert further >= first
        assert bool(barriers.between("sink2", camera)) == bool(barriers.between("sink", camera))


LAWS = (
    a_spare_medium_costs_only_its_standby_current,
    the_name_of_a_channel_changes_nothing,
    a_further_gateway_has_no_better_path,
)


def _with_spare(case, name):
    """The spec in which cam4 has Wi-Fi to its next hop, without and with a slower channel beside it."""
    spec = case.spec()
    camera = case.named("cam4")
    members = [Router(_experiment(spec).topology.network).next_hop(camera, "sink"), camera]
    spec = merged(spec, {"channel": [{"name": "main", "profile": "wifi-good", "members": members}]})
    channel = {"name": name, "members": members} | SPARES[case.seed % len(SPARES)]
    return spec, merged(spec, {"channel": [channel]})


def _experiment(spec):
    return build_experiment(parse_spec("", list(spec.items())), spec["architectures"][0])


def _without_standby(parts_j):
    return {part: energy_j for part, energy_j in parts_j.items() if part not in _STANDBY}
