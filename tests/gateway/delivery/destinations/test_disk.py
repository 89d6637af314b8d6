"""File destinations: complete, ordered and without duplicates, also after crashes."""

from __future__ import annotations

import errno
import json
import os
from hashlib import sha256
from pathlib import Path
from tempfile import TemporaryDirectory

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from edge.observation import Observation, ObservationId
from edge.sensors.datasets import Measurement
from gateway.delivery.destinations.disk import ImagesFolder
from gateway.delivery.destinations.dispatch import bindings
from gateway.delivery.destinations.lines import LinesFile
from gateway.delivery.routing.config import Routing
from gateway.delivery.routing.targets import Lines
from tests.addresses import own_addresses
from tests.gateway.delivery.destinations.files import power_cut_after
from tests.gateway.delivery.destinations.rapid import DEVICES, MADE, rapid_gateway
from tests.waiting import until
from underlay.hosting.loopback import LocalDevices, Site


@pytest.fixture(autouse=True)
def no_sync(monkeypatch: pytest.MonkeyPatch) -> None:
    """A real sync would only take time. `test_syncs` checks that none is missing."""
    monkeypatch.setattr(os, "fsync", lambda fd: None)


def make_observations(*sequences: int) -> list[Observation]:
    payload = Measurement(390, "Cel").encode()
    return [Observation(ObservationId("cam3", n), "temperature", 60.0 * n, 0.5, payload) for n in sequences]


def numbers(path: Path) -> list[int]:
    return [json.loads(line)["sequence"] for line in path.read_text().splitlines()]


def test_a_line_says_what_was_observed(tmp_path: Path) -> None:
    LinesFile(tmp_path / "a" / "all.jsonl").write(make_observations(1))
    assert json.loads((tmp_path / "a" / "all.jsonl").read_text()) == {
        "device": "cam3",
        "sequence": 1,
        "kind": "temperature",
        "t_event": 60.0,
        "t_gen": 0.5,
        "value": {"celsius": 3.9},
    }


def test_repeated_writes_are_deduplicated_across_restarts(tmp_path: Path) -> None:
    path = tmp_path / "all.jsonl"
    lines = LinesFile(path)
    lines.write(make_observations(1, 2))
    lines.write(make_observations(2, 3))
    again = LinesFile(path)
    again.write(make_observations(3, 4))
    assert numbers(path) == [1, 2, 3, 4]


@given(st.integers(0, 400))
def test_a_line_that_was_cut_off_is_written_whole_again(cut: int) -> None:
    """Wherever the power went away."""
    with TemporaryDirectory() as folder:
        path = Path(folder) / "all.jsonl"
        LinesFile(path).write(make_observations(1, 2, 3))
        with path.open("r+b") as file:
            file.truncate(min(cut, path.stat().st_size))
        LinesFile(path).write(make_observations(1, 2, 3))
        assert numbers(path) == [1, 2, 3]


def test_a_full_disk_leaves_nothing_half_written(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / "all.jsonl"
    lines = LinesFile(path)
    lines.write(make_observations(1))
    before = path.read_bytes()

    def full(_fd: int) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as patch:
        patch.setattr(os, "fsync", full)
        with pytest.raises(OSError, match="No space left"):
            lines.write(make_observations(2))
    assert path.read_bytes() == before
    lines.write(make_observations(2))
    assert numbers(path) == [1, 2]


# --------------------------------------------------------------------------------------------------- rotation


def all_lines(folder: Path) -> list[int]:
    """Of the files that were put aside, in their order, and of the one that is written."""
    paths = sorted(folder.glob("all.*.jsonl"))
    return [n for path in (*paths, folder / "all.jsonl") if path.exists() for n in numbers(path)]


def test_files_rotate_by_size(tmp_path: Path) -> None:
    path = tmp_path / "all.jsonl"
    LinesFile(path).write(make_observations(1))
    three = 3 * path.stat().st_size + 20  # numbers and times have more digits later
    lines = LinesFile(path, rotate_bytes=three)
    for n in range(2, 8):
        lines.write(make_observations(n))
    assert numbers(tmp_path / "all.000001.jsonl") == [1, 2, 3]
    assert numbers(tmp_path / "all.000002.jsonl") == [4, 5, 6]
    assert numbers(path) == [7]
    again = LinesFile(path, rotate_bytes=three)
    again.write(
        make_observations(*range(3, 11))
    )  # three of them are new, which is more than there is room for
    assert numbers(tmp_path / "all.000003.jsonl") == [7]
    assert all_lines(tmp_path) == list(range(1, 11))


def test_files_rotate_by_age(tmp_path: Path) -> None:
    clock = [100.0]
    lines = LinesFile(tmp_path / "all.jsonl", rotate_s=10.0, now=lambda: clock[0])
    for n, clock[0] in enumerate(
        (150.0, 159.0, 160.0, 165.0, 171.0)
    ):  # until the first there is nothing in it
        lines.write(make_observations(n))
    assert numbers(tmp_path / "all.000001.jsonl") == [0, 1]
    assert numbers(tmp_path / "all.000002.jsonl") == [2, 3]
    assert numbers(tmp_path / "all.jsonl") == [4]


@given(st.integers(0, 40), st.integers(100, 700))
def test_wherever_the_power_goes_away_every_line_is_there_once_and_in_order(
    calls: int, rotate_bytes: int
) -> None:
    """Before any call that opens, renames or syncs; afterwards the batch is written again."""

    batches = [make_observations(n, n + 1) for n in range(0, 20, 2)]
    with TemporaryDirectory() as name:
        path = Path(name) / "all.jsonl"
        lines = LinesFile(path, rotate_bytes)
        done = 0
        with power_cut_after(calls):
            for batch in batches:
                lines.write(batch)
                done += 1
        again = LinesFile(path, rotate_bytes)
        assert all_lines(Path(name))[: 2 * done] == list(range(2 * done))
        for batch in batches[done:]:
            again.write(batch)
        assert all_lines(Path(name)) == list(range(20))


@pytest.mark.integration
@pytest.mark.slow
def test_a_gateway_that_is_killed_under_load_has_written_every_line_once_and_in_order(tmp_path: Path) -> None:
    routing = Routing(destination={"all": Lines("all.jsonl", rotate_bytes=3000)}, unmatched="all")
    addresses = own_addresses(("gate", "store1"))
    folder = tmp_path / "gate" / "files"
    with LocalDevices(
        Site(tmp_path, {"gate": rapid_gateway(routing, bindings(routing.destination))}, addresses)
    ) as hosts:
        hosts.start("gate")
        for some in (30, 120, 240):
            until(lambda some=some: len(written_lines(folder)) >= some, pause_s=0.05)
            hosts.kill("gate")
            hosts.start("gate")
        until(lambda: len(written_lines(folder)) >= MADE * len(DEVICES), pause_s=0.05)
        hosts.kill("gate")
    assert len(list(folder.glob("all.*.jsonl"))) > 5
    for device in DEVICES:
        assert [n for name, n in written_lines(folder) if name == device] == list(range(MADE))


def written_lines(folder: Path) -> list[tuple[str, int]]:
    """All whole lines."""
    paths = [*sorted(folder.glob("all.*.jsonl")), folder / "all.jsonl"]
    try:
        text = "".join(path.read_text() for path in paths)
    except FileNotFoundError:  # none yet, or it is put aside in this moment
        return []
    lines = map(json.loads, text[: text.rfind("\n") + 1].splitlines())
    return [(line["device"], line["sequence"]) for line in lines]


# ----------------------------------------------------------------------------------------------------- images


def test_an_image_is_kept_once_under_its_contents_hash(tmp_path: Path) -> None:
    picture = b"\xff\xd8" + b"picture" * 1000
    name = sha256(picture).hexdigest()
    some = [
        msgspec.structs.replace(base, kind="photograph", payload=picture) for base in make_observations(1, 2)
    ]
    for _ in range(2):
        ImagesFolder(tmp_path).write(some)
    assert (tmp_path / name[:2] / f"{name}.jpg").read_bytes() == picture
    index = [json.loads(line) for line in (tmp_path / "index.jsonl").read_text().splitlines()]
    assert [(line["sequence"], line["sha256"]) for line in index] == [(1, name), (2, name)]
    assert len([path for path in tmp_path.rglob("*") if path.is_file()]) == 2
