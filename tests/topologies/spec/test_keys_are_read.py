"""Something reads every key of the spec, so that none is accepted and then ignored.

The test plans one spec that has every table, and records which fields the code gets from them. A read counts
even if the key has its default. Tables that planning does not read key by key, such as those of faults and
gateways, are checked more weakly: their keys must appear as attributes somewhere in the source.
`test_link_keys.py` shows that the link keys also have an effect.
"""

import ast
from functools import cache
from pathlib import Path

import msgspec

import topologies
from topologies.planning.roaming import baseline_of
from topologies.running.fabrics import choose_fabric
from topologies.spec import model
from topologies.spec.architectures.gossip import GossipOptions
from topologies.spec.architectures.star import StarOptions
from topologies.spec.model import Spec
from topologies.spec.reader import parse_spec

ROOT = Path(__file__).parents[3]
RECORDED_MODULES = {
    f"topologies.spec.{name}"
    for name in ("model", "options", "shapes", "motion", "roaming", "clients", "traffic")
}
RECORDED_MODULES |= {f"topologies.spec.architectures.{name}" for name in ("star", "caching", "gossip")}
RECORDED_MODULES.add("topologies.spec.tables.viewers")
PASSED_ON = (GossipOptions, model.SignalSettings)
"""Tables that are converted as a whole to another type, which refuses a key that it does not have."""
READ_LATER = {
    "Plain.hosts",  # Not in SPECS: checking a plain network reads every key, to refuse it.
    "Plain.file",
    "Spec.sun",
    "Spec.usage_interval_s",
    "Spec.lifetime",
    "Spec.pcap",
    "Spec.expect",
    "FabricSettings.enforcer",
}
"""Keys that only a run or another command reads."""
READ_OTHERWISE = ["Lines.rotate_bytes", "Lines.rotate_s", "Spec.description"]
"""The first two are read by a `match` pattern, and the last from the TOML by `birdhouse list examples`."""

SPECS = [
    """
    architectures = ["star", "caching", "gossip", "unconfirmed", "offload", "mine"]
    variant.mine = { of = "star" }
    storage = { kind = "sharded", hosts = 3 }
    link = [{ between = ["cam1", "cam2"], down = {} }]
    channel = [{ name = "air", members = ["cam3", "cam4"], profile = "802.15.4" }]
    sensor = [{ kind = "temperature", period_s = 1 }]
    traffic = [{ source = "cam1", target = "hub", rate_kbps = 1 }]
    program = [{ name = "mine", devices = "hub", argv = ["true"] }]
    viewer = [{ distribution = "zipf" }]
    job = [{ job = "hourly", on_the_way = true }]
    """,
    """
    network = { shape = "geometric", birdhouses = 2, range_m = 150, sink_at = ["hub", "cam2"] }
    channel = [{ name = "air", members = ["cam*", "relay*", "hub"], profile = "wifi-good", signal = {} }]
    device = [{ devices = "cam1", track = { area_m = [100, 100] } }]
    roaming = { devices = "cam1" }
    """,
    """
    storage = { kind = "sharded", hosts = 3 }
    client = [{ distribution = "zipf" }]
    change = [{ at_s = 9, kind = "join" }]
    """,
    'network = { shape = "grid" }',
    'architectures = ["star"]\ndevice = [{ devices = "cam1", sleep = true }]',
    'network = { shape = "custom", names = ["a", "b"] }\nlink = [{ between = ["a", "b"] }]',
    f'network = {{ shape = "file", file = "{ROOT.as_posix()}/examples/valley.graphml" }}',
]


def keys_of(kind):
    """The keys of all tables below a type, each with the class that declares it."""
    keys, pending = {}, [msgspec.inspect.type_info(kind)]
    while pending:
        info = pending.pop()
        for field in getattr(info, "fields", ()):
            owner = next(base for base in info.cls.__mro__ if field.name in vars(base))
            if (owner, field.name) not in keys:
                pending.append(field.type)
            keys[owner, field.name] = None
        pending += getattr(info, "types", ())
        pending += [
            getattr(info, part) for part in ("type", "item_type", "value_type") if hasattr(info, part)
        ]
    return list(keys)


def recorded_reads(keys, work, monkeypatch):
    reads = set()

    def recording(owner, name, slot):
        def read(table):
            reads.add((owner, name))
            return slot.__get__(table)

        return property(read)

    with monkeypatch.context() as patch:
        for owner, name in keys:
            patch.setattr(owner, name, recording(owner, name, vars(owner)[name]))
        work()
    return reads


@cache
def attributes_in_source():
    paths = [path for name in ("topologies", "gateway", "underlay") for path in (ROOT / name).rglob("*.py")]
    nodes = (node for path in paths for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))))
    return {node.attr for node in nodes if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Load)}


def unread(kind, work, monkeypatch):
    keys = keys_of(kind)
    reads = recorded_reads(keys, work, monkeypatch)
    unread_keys = []
    for owner, name in keys:
        key = f"{owner.__name__}.{name}"
        by_name = owner.__module__ not in RECORDED_MODULES or owner in PASSED_ON or key in READ_LATER
        if (owner, name) not in reads and not (by_name and name in attributes_in_source()):
            unread_keys.append(key)
    return sorted(unread_keys)


def test_every_key_is_read(tmp_path, monkeypatch):
    def plan_all():
        for text in SPECS:
            (tmp_path / "s.toml").write_text(text)
            topologies.check(tmp_path / "s.toml")
            baseline_of(parse_spec(text))
        choose_fabric(parse_spec('fabric.default = "simulation"'))

    assert unread(Spec, plan_all, monkeypatch) == READ_OTHERWISE


def test_a_planted_key_is_found(monkeypatch):
    """Another table's `max_age_s` is read, which must not hide this one."""
    recorded = msgspec.defstruct(
        "Mine", [("used", int, 1), ("max_age_s", int, 1)], module=StarOptions.__module__
    )
    by_name = msgspec.defstruct(
        "Theirs", [("max_age_s", int, 1), ("feather_colour", str, "")], module="other"
    )
    both = tuple[recorded, ...] | dict[str, by_name]
    assert unread(both, lambda: recorded().used, monkeypatch) == ["Mine.max_age_s", "Theirs.feather_colour"]
