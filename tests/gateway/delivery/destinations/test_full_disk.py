"""File destinations on a full disk leave no partial writes and resume when space is freed."""

from __future__ import annotations

import json
from collections.abc import Callable
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from random import Random

import pytest

from edge.observation import Observation, ObservationId
from gateway.delivery.destinations.columnar import ColumnarFolder
from gateway.delivery.destinations.disk import ImagesFolder
from gateway.delivery.destinations.lines import LinesFile
from tests.gateway.delivery.destinations.files import read
from tests.gateway.small_disk import resize, small_disk

pytestmark = pytest.mark.root

Target = LinesFile | ImagesFolder | ColumnarFolder


def lines(folder: Path) -> list[int]:
    return [json.loads(line)["sequence"] for line in (folder / "index.jsonl").read_bytes().splitlines()]


def images(folder: Path) -> list[int]:
    """Each is what its name says."""
    for path in folder.glob("*/*.bin"):
        assert sha256(path.read_bytes()).hexdigest() == path.stem
    return lines(folder)


@pytest.mark.parametrize("batch", [1, 6, 14])
@pytest.mark.parametrize(
    ("opened", "numbers"),
    [
        (lambda folder: LinesFile(folder / "index.jsonl"), lines),
        (ImagesFolder, images),
        (ColumnarFolder, read),
    ],
    ids=["lines", "images", "columnar"],
)
def test_a_full_disk_takes_a_batch_whole_or_not_yet(
    opened: Callable[[Path], Target], numbers: Callable[[Path], list[int]], batch: int, tmp_path: Path
) -> None:
    """It may have taken a part of the last one before it was full, and has room again when that is gone."""
    rng = Random(batch)
    some = [Observation(ObservationId("cam3", n), "sound", 0.0, 0.5, rng.randbytes(300)) for n in range(300)]
    with small_disk(tmp_path / "disk", "64k") as folder:
        target, start = opened(folder), 0
        with suppress(OSError):
            for start in range(0, len(some), batch):
                target.write(some[start : start + batch])
        assert 0 < start < 200
        assert numbers(folder)[:start] == list(range(start))
        resize(folder, "10m")
        target.write(some[start:])
        assert numbers(folder) == list(range(300))
