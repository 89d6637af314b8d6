"""A stored spec or campaign stays the same experiment, and shows which model made it."""

import json

import pytest

import birdhouse
from topologies.combining import _differences
from topologies.spec import reader
from topologies.spec.model import Spec
from topologies.spec.reader import load_spec, open_spec, to_toml
from topologies.spec.stored import HEADER, MODEL, Origin
from topologies.studies.campaigns.coverage import Coverage, read_coverage
from underlay.diagnostics import collecting
from underlay.errors import InputError

MODEL_3 = "ignore = []\n"
MODEL_4 = MODEL_3 + "duty_cycle_pauses = false\n"
WOODS = 'links.radio = { profile = "lora-sf7", shared = true, signal.environment = "woodland" }\n'
LORAWAN = 'links.radio.profile = "lorawan-sf7"'
THREE = ["star", "caching", "gossip"]
SMALL = {
    "duration_s": 10,
    "architectures": ["unconfirmed"],
    "network": {"shape": "star", "birdhouses": 2, "relays": 0},
}
FLAGS = {"old_links": False, "old_loss_and_tcp": False, "old_radios": False}


def stored_spec(folder, text):
    (folder / "spec.toml").write_text(text)
    (folder / "trace.jsonl").touch()
    return folder / "spec.toml"


def stored_campaign(folder, text, **keys):
    design = {"file": str(folder / "gone.toml"), "text": text, "seeds": 1} | keys
    (folder / "campaign.json").write_text(json.dumps(design))
    return birdhouse.Campaign(folder)


def small_campaign(folder, **keys):
    return birdhouse.campaign(SMALL, seeds=2, workers=1, shrink=0, report=False, out=folder, **keys)


def edit(path, old, new):
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))


@pytest.mark.parametrize(
    ("text", "origin"),
    [
        (to_toml(Spec()), Origin(MODEL)),
        (to_toml(Spec()).replace(HEADER.format(MODEL), "# Birdhouse model 99\n"), Origin(99)),
        ("viewer = []", Origin(10)),
        ('defaults = "0.10"', Origin(10)),
        ('defaults = "0.10"\nformer_power = true', Origin(10, ("former_power",))),
        ('defaults = "0.6"', Origin(6)),
        (MODEL_4 + WOODS, Origin(4)),
        (MODEL_3 + WOODS, Origin(3, ("links.radio.signal.environment",))),
        ('links.radio = { profile = "lora-sf7", signal = {} }', Origin(2, ("links.radio.signal",))),
    ],
    ids=lambda value: str(value)[:40],
)
def test_a_stored_spec_shows_its_model(tmp_path, text, origin):
    assert open_spec(stored_spec(tmp_path, text))[1] == origin


@pytest.mark.parametrize(
    ("text", "window_s"),
    [
        ("sensor = [{ kind = 'temperature', period_s = 3600 }]", (5, 60)),
        ("duration_s = 66", (5, 6)),
        ("duration_s = 65", (5, 32.5)),
        ("duration_s = 30\ncooldown_s = 10", (5, 20)),
        ("duration_s = 30\ndeadline_s = 4\njob = [{ job = 'hourly' }]", (5, 26)),
    ],
)
def test_model_4_keeps_its_measurement_window(tmp_path, text, window_s):
    assert load_spec(stored_spec(tmp_path, MODEL_4 + text)).counted_s == window_s


@pytest.mark.parametrize(
    ("text", "site"),
    [(MODEL_3, (False, True, None)), (MODEL_4, (False, False, 0)), ('defaults = "0.5"', (None, False, None))],
)
def test_private_links_and_the_ground_stay(tmp_path, text, site):
    spec = load_spec(stored_spec(tmp_path, text))
    assert (spec.links.radio.shared, spec.terrain.flat, spec.terrain.altitude_error_m) == site


@pytest.mark.parametrize(
    ("keys", "names"),
    [
        ({}, THREE),
        (FLAGS | {"defaults": "0.5"}, THREE),
        (FLAGS | {"defaults": "0.6"}, [*THREE, "star-lorawan"]),
        (FLAGS | {"defaults": "0.10"}, [*THREE, "star-lorawan"]),
        ({"model": 11, "point_architectures": [["gossip", "star"]]}, ["gossip", "star"]),
    ],
)
def test_a_campaign_keeps_its_architectures_when_the_default_changes(tmp_path, monkeypatch, keys, names):
    monkeypatch.setattr(reader, "default_architectures", lambda *_: ("star",))
    grid = stored_campaign(tmp_path, LORAWAN, **keys).grid
    assert [condition.architecture for condition in grid.conditions] == names


def test_a_campaign_that_swept_retired_keys_keeps_its_conditions(tmp_path):
    settings = [["defaults", [0.5, 0.1]], ["former_power", [True]]]
    grid = stored_campaign(tmp_path, 'architectures = ["star"]', settings=settings, **FLAGS).grid
    assert [condition.label() for condition in grid.conditions] == [
        "star, defaults=0.5",
        "star, defaults=0.1",
    ]
    assert grid.first_model is None


@pytest.mark.experiment
def test_a_new_campaign_stores_its_model_and_architectures(tmp_path):
    design = json.loads((small_campaign(tmp_path / "out").folder / "campaign.json").read_text())
    assert (design["model"], design["point_architectures"]) == (MODEL, [["unconfirmed"]])


@pytest.mark.experiment
def test_the_victims_of_an_old_campaign_count_more_than_todays_network(tmp_path):
    folder = small_campaign(tmp_path / "out", kill=1).folder
    (folder / "coverage.json").unlink()
    campaign = birdhouse.Campaign(folder)
    (coverage,) = read_coverage(folder, campaign.grid, campaign.outcomes())
    assert "hub" in coverage.names
    edit(folder / "runs.jsonl", '"killed":["hub"]', '"killed":["7"]')
    campaign = birdhouse.Campaign(folder)
    assert read_coverage(folder, campaign.grid, campaign.outcomes()) == [Coverage(coverage.machines, (), ())]
    with pytest.raises(InputError, match="it crashed 7"):
        birdhouse.campaign(folder, workers=1)


@pytest.mark.experiment
def test_what_is_rebuilt_from_a_run_of_another_model_says_so(tmp_path):
    radio = {"profile": "lora-sf7", "shared": True, "signal": {"environment": "woodland"}}
    devices = [{"devices": "*", "position_m": [0, 0]}, {"devices": "cam1", "position_m": [90, 0]}]
    spec = SMALL | {"links": {"radio": radio}, "device": devices, "gossip": {"pictures": "everywhere"}}
    new, old = (birdhouse.run(spec, fabric="simulation", out=tmp_path / name, report=False) for name in "ab")
    edit(old.folder / "spec.toml", HEADER.format(MODEL), "# Birdhouse model 9\n")
    with collecting() as collector:
        assert old.signal() == new.signal()
    assert [(one.code, one.file) for one in collector.diagnostics] == [
        ("other-model", str(old.folder / "spec.toml"))
    ]
    assert _differences([[("a", new)], [("a", old)]]) == ["the model"]
    edit(old.folder / "spec.toml", "model 9", "model 3")
    with pytest.raises(InputError, match=r"cannot repeat what links\.radio\.signal\.environment meant"):
        old.signal()
