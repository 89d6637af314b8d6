"""Parquet destinations: complete files without duplicates, also after crashes."""

from __future__ import annotations

from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from edge.observation import Observation, ObservationId
from edge.sensors.datasets import Measurement
from gateway.delivery.destinations.columnar import ColumnarFolder
from gateway.delivery.destinations.dispatch import bindings, paced
from gateway.delivery.routing.config import Routing
from gateway.delivery.routing.routes import Route
from gateway.delivery.routing.targets import Columnar, Lines
from tests.addresses import own_addresses
from tests.gateway.delivery.destinations.files import power_cut_after, read
from tests.gateway.delivery.destinations.rapid import DEVICES, MADE, rapid_gateway
from tests.waiting import until
from underlay.hosting.loopback import LocalDevices, Site

DAY_S = 86_400.0
MAY_S = 1_714_521_600.0
"""1 May 2024."""


def make_observations(*sequences: int, kind: str = "temperature", device: str = "cam3") -> list[Observation]:
    payload = Measurement(390, "Cel").encode() if kind == "temperature" else b"\xff\xd8 ' \0"
    return [
        Observation(ObservationId(device, n), kind, MAY_S + n * DAY_S / 4, 0.5, payload) for n in sequences
    ]


def test_a_row_says_what_was_observed_and_its_file_is_that_of_its_kind_and_day(tmp_path: Path) -> None:
    ColumnarFolder(tmp_path / "all").write(
        [*make_observations(1, 5), *make_observations(6, kind="photograph")]
    )
    assert read(
        tmp_path / "all", "device, sequence, kind, day::VARCHAR, t_event, t_gen, value->>'celsius'"
    ) == [
        ("cam3", 1, "temperature", "2024-05-01", MAY_S + DAY_S / 4, 0.5, "3.9"),
        ("cam3", 5, "temperature", "2024-05-02", MAY_S + DAY_S * 5 / 4, 0.5, "3.9"),
        ("cam3", 6, "photograph", "2024-05-02", MAY_S + DAY_S * 6 / 4, 0.5, None),
    ]
    assert read(tmp_path / "all", "payload, device")[2][0] == b"\xff\xd8 ' \0"
    names = sorted(str(path.relative_to(tmp_path / "all")) for path in tmp_path.rglob("*.parquet"))
    assert names[1] == "kind=temperature/day=2024-05-01/part-0000000001.parquet"


def test_repeated_writes_are_deduplicated_across_restarts(tmp_path: Path) -> None:
    folder = ColumnarFolder(tmp_path)
    folder.write(make_observations(1, 2, 2))
    folder.write(make_observations(2, 3))
    again = ColumnarFolder(tmp_path)
    again.write(make_observations(1, 3, 4))
    assert read(tmp_path) == [1, 2, 3, 4]
    assert sorted(path.name for path in tmp_path.rglob("part-*"))[-1] == "part-0000000003.parquet"


@settings(deadline=None, max_examples=60)
@given(st.integers(0, 40), st.lists(st.integers(1, 9), min_size=1, max_size=4))
@pytest.mark.slow
def test_a_crash_at_any_point_leaves_no_partial_or_duplicate_rows(calls: int, sizes: list[int]) -> None:
    """Before any of the calls that make something durable; afterwards the batch is written again."""

    batches = [make_observations(*range(10 * n, 10 * n + size)) for n, size in enumerate(sizes)]
    with TemporaryDirectory() as name:
        folder = ColumnarFolder(Path(name))
        done = 0
        with power_cut_after(calls):
            for batch in batches:
                folder.write(batch)
                done += 1
        written = [observation.id.sequence for batch in batches[:done] for observation in batch]
        assert set(written) <= set(read(Path(name)))
        again = ColumnarFolder(Path(name))
        assert not list(Path(name).rglob("*.new"))
        for batch in batches[done:]:
            again.write(batch)
        assert read(Path(name)) == [observation.id.sequence for batch in batches for observation in batch]


def test_a_full_disk_is_an_error_and_leaves_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    folder = ColumnarFolder(tmp_path)
    with monkeypatch.context() as patch:
        patch.setattr("gateway.delivery.destinations.columnar._quoted", lambda path: "/dev/full")
        with pytest.raises(OSError, match="No space left"):
            folder.write(make_observations(1))
    assert [path for path in tmp_path.rglob("*") if path.is_file()] == []
    folder.write(make_observations(1))
    assert read(tmp_path) == [1]


@pytest.mark.integration
@pytest.mark.slow
def test_a_gateway_that_is_killed_under_load_has_written_everything_once(tmp_path: Path) -> None:
    """kill -9, again and again; files are gathered meanwhile."""
    columnar = Columnar("columns", rows_max=40, gather_s=0.1)
    routing = Routing(destination={"columns": columnar}, unmatched="columns")
    plan = rapid_gateway(routing, bindings(routing.destination))
    addresses = own_addresses(("gate", "store1"))
    folder = tmp_path / "gate" / "files" / "columns"
    with LocalDevices(Site(tmp_path, {"gate": plan}, addresses)) as hosts:
        hosts.start("gate")
        for some in (30, 120, 240):
            until(lambda some=some: len(read(folder)) >= some, pause_s=0.05)
            hosts.kill("gate")
            hosts.start("gate")
        until(lambda: len(read(folder)) >= MADE * len(DEVICES), pause_s=0.05)
        hosts.kill("gate")
    rows = read(folder, "device, sequence")
    assert rows == [(device, n) for device in DEVICES for n in range(MADE)]


@pytest.mark.parametrize(
    ("given", "burst"),
    [
        pytest.param({"rate_limit_per_s": 2.0}, 10, id="what comes while others gather"),
        pytest.param({"rate_limit_per_s": 0.1}, 1, id="one at least"),
        pytest.param({"rate_limit_per_s": 2.0, "rate_burst": 3}, 3, id="as the user says"),
        pytest.param({}, None, id="no rate"),
    ],
)
def test_the_default_burst_covers_the_gather_time(given: dict[str, Any], burst: int | None) -> None:
    route = Route("columns", **given)
    assert paced(route, Columnar("columns", gather_s=5.0)).rate_burst == burst
    assert paced(route, Lines("all.jsonl")) == route
