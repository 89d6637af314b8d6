"""The limits in a cluster file or a spec, and the observations that a service refuses because of them."""

import pytest
from typer.testing import CliRunner

from birdhouse.cli.app import app
from gateway.cluster.config import from_tables, parse
from gateway.ingest.mqtt.intake import Contents
from gateway.observations.validation import size_error
from tests.gateway.scene import make_observations
from topologies.spec.reader import parse_spec
from underlay.errors import InputError

ARCHIVED = {"unmatched": "files", "destination": {"files": {"type": "lines", "file": "all.jsonl"}}}
CLUSTER = 'id = "1"\nhosts.pi.address = "127.0.0.1"\n[storage]\nreplicas = 1\n'


def test_sizes_have_units():
    limits = parse(CLUSTER + 'keep_bytes = "20GB"\nkinds.photograph.keep_bytes = "1.5 GiB"').retention
    assert limits.settings() == {"keep_bytes": 20 * 10**9, "kinds.photograph.keep_bytes": 3 * 2**29}


def test_a_spec_takes_them_too():
    text = '[storage]\nkind = "paxos"\nkeep_bytes = "2kB"'
    assert parse_spec(text).storage.keep_bytes == 2000
    assert parse_spec(text, [("storage.keep_bytes", "1MB")]).storage.keep_bytes == 10**6
    with pytest.raises(InputError, match="is not a size"):
        parse_spec(text.replace("kB", "k"))


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("keep_bytes = 20", r'storage\.keep_bytes: no reading fits .*"20GB"'),
        ("kinds.photograph.keep_bytes = 15", r"storage\.kinds\.photograph\.keep_bytes: no reading fits"),
        ('keep_bytes = "20G"', "'20G' is not a size"),
        ('kinds.wind.keep_bytes = "20"', r"storage\.kinds\.wind\.keep_bytes: '20' is not a size"),
    ],
)
def test_a_size_that_cannot_be_meant_is_invalid(line, error):
    with pytest.raises(InputError, match=error):
        parse(CLUSTER + line)


@pytest.mark.parametrize(
    ("kind", "meant"),
    [("photographs", "photograph"), ("photos", "photograph"), ("dead_letters", "dead-letter")]
    + [(kind, None) for kind in ("photograph", "wind", "temperature2", "soil_temperature")],
)
def test_the_check_warns_of_a_misspelled_kind(tmp_path, kind, meant):
    (tmp_path / "cluster.toml").write_text(f"{CLUSTER}kinds.{kind}.keep_days = 30")
    result = CliRunner().invoke(app, ["cluster", "check", "--dir", str(tmp_path), "--strict"])
    assert result.exit_code == (3 if meant else 0)
    assert (f"Did you mean {meant!r}?" in " ".join(result.output.split())) == bool(meant)


@pytest.mark.parametrize(
    ("storage", "gateway", "key"),
    [
        ({}, {}, ""),
        ({"keep_bytes": 101_000}, {}, ""),
        ({"keep_bytes": 100_100}, {}, "storage.keep_bytes"),
        ({"keep_bytes": 100_100}, ARCHIVED, ""),
        ({"kinds": {"temperature": {"keep_bytes": 9000}}}, {}, "storage.kinds.temperature.keep_bytes"),
        ({"kinds": {"wind": {"keep_bytes": 9000}}}, {}, ""),
    ],
)
def test_an_observation_must_fit_its_limits(storage, gateway, key):
    hosts = {"pi": {"address": "127.0.0.1"}}
    cluster = from_tables(
        {"id": "1", "hosts": hosts, "storage": {"replicas": 1, **storage}, "gateway": gateway}
    )
    (observation,) = make_observations(1, size_bytes=100_000)
    problem = size_error(observation, len(observation.encode()), cluster.limits)
    assert problem.partition(" and ")[2].partition(" is ")[0] == key
    assert Contents(observations=(observation,)).size_error(cluster.limits) == problem
