"""Imports tables. Everything is read and checked before the first reading is sent."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterable
from contextlib import closing
from pathlib import Path

from msgspec.structs import replace

from gateway import rules
from gateway.api_client import ApiClient
from gateway.importing.checking import InputFiles
from gateway.importing.results import ImportFailed, ImportResult, OnProgress, Progress
from gateway.importing.room import check_room
from gateway.importing.sorting import SortedReadings
from gateway.importing.tables import TableReader
from gateway.importing.units import check_units
from gateway.importing.upload import check_access, upload
from gateway.mapreduce.model.job import BAD_RECORDS_MAX
from gateway.service.client import client_of
from gateway.service.cluster import DEFAULT_FOLDER
from underlay.data.tables.options import TableOptions
from underlay.data.tables.series import summary
from underlay.diagnostics import Diagnostic, report
from underlay.security.credentials import Role
from underlay.wording import counted

_PROGRESS_READINGS = 10_000
_SHOWN_MAX = 5


def import_files(
    files: str | Path | Iterable[str | Path],
    directory: str | Path | None = None,
    *,
    at: str = "",
    token: str = "",
    ca: str | Path | None = None,
    table: TableOptions | None = None,
    bad_rows_max: int = BAD_RECORDS_MAX,
    keep_conflicts: bool = False,
    allow_deletions: bool = False,
    dry_run: bool = False,
    on_progress: OnProgress | None = None,
) -> ImportResult:
    """Load tables into a running store. Repeating an import adds only what is missing.

    Raises InputError before anything is stored, or ImportFailed.

    Args:
        files: tables, folders, globs or `s3://` URLs.
        directory: the folder of `birdhouse serve` or of a cluster. Default: `birdhouse-data`.
        at, token, ca: instead of the folder, a gateway's URL, the admin token and the CA certificate.
        table: how to read the tables.
        bad_rows_max: refuse the files if they have more bad rows.
        keep_conflicts: accept a series with several values at one instant.
        allow_deletions: import even if retention then deletes readings to stay within a `keep_bytes`.
        dry_run: only read and check. This needs no store.
        on_progress: called with an object that has `phase`, `done` and `total`.
    """
    names = [files] if isinstance(files, str | os.PathLike) else list(files)
    authority = Path(ca) if ca else None
    if dry_run:
        client = None
    elif at and directory is None:
        client = ApiClient([at], token, authority)
    else:
        client = client_of(Path(directory or DEFAULT_FOLDER), Role.ADMIN, at=at, token=token, ca=authority)
    inputs = InputFiles(names, table or TableOptions(), keep_conflicts=keep_conflicts)
    return run_import(
        inputs, client, bad_rows_max, on_progress or (lambda _: None), allow_deletions=allow_deletions
    )


def run_import(
    inputs: InputFiles,
    client: ApiClient | None,
    bad_rows_max: int,
    on_progress: OnProgress,
    *,
    allow_deletions: bool,
) -> ImportResult:
    """See `import_files`. Without a client, this is a dry run."""
    if client:
        check_access(client)
    try:
        with tempfile.TemporaryDirectory(prefix="birdhouse-import-") as folder:
            readings = SortedReadings(Path(folder))
            reader = TableReader(bad_rows_max, inputs.options)
            result = _read(inputs, reader, readings, on_progress)
            on_progress(Progress("checking", 0, result.readings))
            report([*inputs.diagnostics(result.readings), *_about_bad_rows(result)])
            if client is None:
                return result
            check_units(client, reader.units)
            if not allow_deletions:
                check_room(client, readings)
            with closing(readings.ordered()) as ordered:
                stored = upload(client, ordered, result.readings, on_progress)
    except OSError as error:
        problem = f"cannot sort the readings in {tempfile.gettempdir()}: {error.strerror}"
        raise ImportFailed(f"{problem} (TMPDIR selects another folder)") from error
    return replace(result, new=stored.new, known=stored.known, resent=stored.resent)


def _read(
    inputs: InputFiles, reader: TableReader, readings: SortedReadings, on_progress: OnProgress
) -> ImportResult:
    count = 0
    for number, table in enumerate(inputs.tables):
        for observation in reader.observations(table):
            readings.add(number, observation)
            count += 1
            if count % _PROGRESS_READINGS == 0:
                on_progress(Progress("reading", count))
    reader.check(count)
    return ImportResult(
        readings=count,
        new=0,
        known=0,
        bad_row_count=reader.bad_row_count,
        bad_rows=tuple(reader.bad_rows),
        devices=tuple(sorted({device for device, _ in reader.series})),
        kinds=tuple(sorted({kind for _, kind in reader.series})),
        columns=summary(table.layout for table in inputs.tables if table.layout)
        + "".join(f"; {unit} converted to °C" for unit in sorted(reader.converted)),
    )


def _about_bad_rows(result: ImportResult) -> list[Diagnostic]:
    if not result.bad_rows:
        return []
    shown = "".join(f"\n  {row}" for row in result.bad_rows[:_SHOWN_MAX])
    hint = "--json lists more." if result.bad_row_count > _SHOWN_MAX else ""
    return [rules.BAD_ROWS(f"left out {counted(result.bad_row_count, 'bad row')}:{shown}", hint)]
