"""Every figure of `summary.json` equals its second computation in `reference`."""

import json

import msgspec
import pytest

import topologies
from tests.topologies.metrics import reference
from tests.topologies.metrics.random_runs import random_run
from tests.topologies.metrics.test_summary import structs_in
from topologies.metrics import Summary, summarize

SPEC = """
duration_s = 40
warmup_s = 2
deadline_s = 4
network = { shape = "tree", birdhouses = 4, relays = 2, ring = true }
sensor = [{ kind = "temperature", period_s = 1 }]
fault = [
    { at_s = 6, kind = "crash", device = "hub", for_s = 6 },
    { at_s = 8, kind = "crash", device = "hub", for_s = 1 },
    { at_s = 9, kind = "partition", groups = [["cam1"]], for_s = 6 },
    { at_s = 17, kind = "lose-disk", device = "sink" },
    { at_s = 19, kind = "fail-disk", device = "sink", for_s = 3 },
    { at_s = 26, kind = "crash", device = "sink", for_s = 1 },
    { at_s = 30, kind = "crash", device = "cam4" },
]
"""
PLANTED = ("ledger", "verdict", "expectations", "detail", "roaming", "access")
"""Fields that `test_verdicts`, `test_roaming` and `test_access` check instead, against planted cases."""


def leaves(value, path=""):
    """Every value of a JSON document, by its path. Empty lists and objects are values too."""
    if not value or not isinstance(value, dict | list):
        return {path: "empty" if isinstance(value, dict | list) else value}
    items = value.items() if isinstance(value, dict) else enumerate(value)
    return {where: leaf for key, item in items for where, leaf in leaves(item, f"{path}/{key}").items()}


def differences(folder):
    summary = json.loads((folder / "summary.json").read_text())
    written = leaves({key: value for key, value in summary.items() if key not in PLANTED})
    second = leaves(reference.summary(folder))
    both = {path: (written.get(path, "absent"), second.get(path, "absent")) for path in written | second}
    # The summary rounds to four decimals or more.
    return {path: (a, b) for path, (a, b) in both.items() if a != b and a != pytest.approx(b, abs=6e-5)}


def declared(kind):
    found = set()
    for field in msgspec.structs.fields(kind):
        if field.name in PLANTED:
            continue
        found.add(f"{kind.__name__}.{field.name}")
        found.update(*(declared(inner) for inner in structs_in(field.type)))
    return found


def exercised(value):
    """The fields that hold something other than zero, null or nothing."""
    if isinstance(value, msgspec.Struct):
        fields = msgspec.structs.asdict(value)
        return {f"{type(value).__name__}.{name}" for name in fields if fields[name]} | exercised(fields)
    if isinstance(value, dict | tuple):
        return set().union(*map(exercised, value.values() if isinstance(value, dict) else value))
    return set()


def test_every_figure_of_random_traces_is_computed_twice(tmp_path):
    """A new field fails here until `reference` computes it and a random trace gives it a value."""
    seen = set()
    for seed in range(80):
        folder = random_run(tmp_path / str(seed), seed)
        seen |= exercised(summarize(folder))
        assert differences(folder) == {}, f"seed {seed}"
    assert declared(Summary) - seen == set()


def test_a_figure_without_a_second_computation_is_noticed(tmp_path):
    document = msgspec.to_builtins(summarize(random_run(tmp_path, 0)))
    document["tier"]["new"] = None
    document["disconnects"] += 1
    (tmp_path / "summary.json").write_text(json.dumps(document))
    assert set(differences(tmp_path)) == {"/tier/new", "/disconnects"}


@pytest.mark.parametrize(
    ("architecture", "settings"),
    [("star", {}), ("caching", {}), ("gossip", {"subscribers": "all"}), ("star", {"storage.kind": "paxos"})],
    ids=["star", "caching", "gossip to all", "star with paxos"],
)
def test_simulated_runs_agree_with_the_second_computation(tmp_path, architecture, settings):
    spec, out = tmp_path / "spec.toml", tmp_path / "run"
    spec.write_text(SPEC)
    topologies.run(spec, architecture, fabric="simulation", settings=settings, out=out, report=False)
    assert differences(out) == {}
