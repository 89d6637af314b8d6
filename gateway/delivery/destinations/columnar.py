"""Parquet files with Hive partitioning: `kind=temperature/day=2024-05-01/part-0000000042.parquet`.

DuckDB writes a temporary file, which is synced and renamed. A batch repeated after a
crash can only be in the newest files, so their fingerprints are loaded at startup to prevent duplicates.
"""

from __future__ import annotations

import errno
from collections.abc import Iterable
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import msgspec

from edge.observation import Observation, ObservationId
from gateway.observations.readings import decode_reading
from underlay.support.bounded import BoundedMap
from underlay.support.files import create_folder, replacing, sync_path

REMEMBERED_MAX = 200_000
"""Fingerprints in memory: three times the observations that can be in flight."""
RECOVERED_BYTES_MAX = 256 << 20
"""Bytes of files read at startup: four times the size of a spool."""
_UNFINISHED = ".new"
_WRITE = """
COPY (
    SELECT
        unnest($1::VARCHAR[]) AS device,
        unnest($2::BIGINT[]) AS sequence,
        unnest($3::DOUBLE[]) AS t_event,
        unnest($4::DOUBLE[]) AS t_gen,
        unnest($5::VARCHAR[]) AS value,
        unnest($6::BLOB[]) AS payload
) TO '{path}' (FORMAT parquet, COMPRESSION zstd)
"""


class ColumnarFolder:
    """A folder of Parquet files, created if it is missing."""

    def __init__(self, folder: Path) -> None:
        import duckdb

        # One thread leaves CPU for the gateway. Extensions are never downloaded.
        config: dict[str, Any] = {
            "threads": 1,
            "autoinstall_known_extensions": False,
            "autoload_known_extensions": False,
        }
        self._database = duckdb.connect(":memory:", config=config)
        self._failure = duckdb.Error
        self._folder = folder
        self._recent = BoundedMap[bytes, None](REMEMBERED_MAX)
        self._number = 0
        create_folder(folder)
        self._recover()

    def write(self, observations: list[Observation]) -> None:
        """Write new observations, one file per kind and day. After an OSError, some files may exist."""
        new_observations = {}
        for observation in observations:
            fingerprint = observation.exact_fingerprint()
            if fingerprint not in self._recent:
                new_observations[fingerprint] = observation
        rows_by_partition: dict[Path, list[Observation]] = {}
        for observation in new_observations.values():
            rows_by_partition.setdefault(self._part_of(observation), []).append(observation)
        self._number += 1
        for partition, rows in rows_by_partition.items():
            self._put(partition / f"part-{self._number:010d}.parquet", rows)
            self._remember(observation.exact_fingerprint() for observation in rows)

    def _part_of(self, observation: Observation) -> Path:
        day = datetime.fromtimestamp(observation.t_event, UTC).date().isoformat()
        return self._folder / f"kind={observation.kind}" / f"day={day}"

    def _put(self, path: Path, observations: list[Observation]) -> None:
        path.parent.mkdir(parents=True, exist_ok=True)
        sync_path(path.parent.parent)  # A killed process may have created the folders without syncing them.
        sync_path(self._folder)
        columns: tuple[list[Any], ...] = (
            [observation.id.device for observation in observations],
            [observation.id.sequence for observation in observations],
            [observation.t_event for observation in observations],
            [observation.t_gen for observation in observations],
            [_value(observation) for observation in observations],
            [observation.payload for observation in observations],
        )
        try:
            with replacing(path, partial=path.with_name(path.name + _UNFINISHED)) as unfinished:
                self._database.execute(_WRITE.format(path=_quoted(unfinished)), columns)
        except self._failure as error:
            raise OSError(errno.EIO, str(error).splitlines()[0]) from error

    def _recover(self) -> None:
        """Delete unfinished files and load the fingerprints of the newest ones."""
        for unfinished in self._folder.rglob(f"part-*{_UNFINISHED}"):
            unfinished.unlink()
        part_files = sorted(self._folder.rglob("part-*.parquet"), key=lambda path: path.name, reverse=True)
        if part_files:
            self._number = int(part_files[0].stem.removeprefix("part-"))
        newest: list[list[bytes]] = []
        rows = size_bytes = 0
        for path in part_files:
            if path.name == part_files[0].name:  # A killed process may not have synced its last rename.
                sync_path(path.parent)
            fingerprints = self._fingerprints_in(path)
            newest.append(fingerprints)
            rows += len(fingerprints)
            size_bytes += path.stat().st_size
            if rows >= REMEMBERED_MAX or size_bytes >= RECOVERED_BYTES_MAX:
                break
        # Insert the oldest first, so that the newest are forgotten last.
        for fingerprints in reversed(newest):
            self._remember(fingerprints)

    def _fingerprints_in(self, path: Path) -> list[bytes]:
        kind = path.parent.parent.name.removeprefix("kind=")
        query = f"SELECT device, sequence, t_event, t_gen, payload FROM read_parquet('{_quoted(path)}')"
        return [
            Observation(ObservationId(device, sequence), kind, t_event, t_gen, payload).exact_fingerprint()
            for device, sequence, t_event, t_gen, payload in self._database.execute(query).fetchall()
        ]

    def _remember(self, fingerprints: Iterable[bytes]) -> None:
        for fingerprint in fingerprints:
            self._recent.put(fingerprint, None)


def _value(observation: Observation) -> str | None:
    """Return the decoded reading as JSON, or None for a binary payload."""
    reading = decode_reading(observation.kind, observation.payload)
    if isinstance(reading, str):
        return None
    return msgspec.json.encode(reading).decode()


def _quoted(path: Path) -> str:
    return str(path).replace("'", "''")
