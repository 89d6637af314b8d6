"""Imports tables. Everything is read and checked before the first reading is sent."""

from __future__ import annotations

import logging
import os
import tempfile
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from contextlib import closing
from pathlib import Path

import msgspec

from gateway import rules
from gateway.api_client import ApiClient
from gateway.cluster.config import DEFAULT_FOLDER
from gateway.imports.client.capacity import check_room
from gateway.imports.client.checking import InputFiles
from gateway.imports.client.columns import gathered
from gateway.imports.client.conflicts import check_conflicts, delete_outdated, find_outdated
from gateway.imports.client.dated_gaps import gap_observations, stored_runs
from gateway.imports.client.history import admin_client
from gateway.imports.client.results import ImportFailed, ImportResult, OnProgress, Progress
from gateway.imports.client.sorting import SortedReadings
from gateway.imports.client.sources import catalogue_name, stated_options
from gateway.imports.client.tables import TableReader
from gateway.imports.client.units import check_units
from gateway.imports.client.upload import Stored, begin, complete, read_history, upload
from gateway.mapreduce.data.bad_rows_limit import BadRowsLimit
from gateway.storage.deletion.messages import DIGEST_BYTES
from gateway.storage.import_records.catalogue import ImportDescription, ImportedSource, ImportEntry
from gateway.storage.import_records.tables import REMAINDER_KIND
from gateway.tables.checking.series_tags import read_unused_tags
from gateway.tables.checking.units import units_as_read
from gateway.tables.layout import Layout
from gateway.tables.opening.locations import InputName
from gateway.tables.options import TableOptions
from gateway.tables.series import summary
from underlay.diagnostics import Diagnostic, report
from underlay.errors import InputError
from underlay.wording import counted

_PROGRESS_READINGS = 10_000
_SHOWN_MAX = 5
_TAG_VALUES_MAX = 1000
_SeriesBySchema = defaultdict[str, set[tuple[str, str]]]
"""The stored devices and kinds."""


def import_files(
    files: str | Path | Iterable[str | Path],
    directory: str | Path | None = None,
    *,
    at: str = "",
    token: str = "",
    ca: str | Path | None = None,
    table: TableOptions | None = None,
    source: str = "",
    bad_rows_max: int | str | None = None,
    keep_conflicts: bool = False,
    replace: bool = False,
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
        source: a name under which the store remembers all of `table`. Default: recognise the headings.
        bad_rows_max: refuse the files if they have more bad rows: a number, or a share such as `"5%"`.
            Default: 1% of the lines, and at least 100.
        keep_conflicts: accept a series with several values at one instant.
        replace: replace the stored values that differ from the files' at the same instant.
        allow_deletions: import even if retention then deletes readings to stay within a `keep_bytes`.
        dry_run: only read and check. This needs no store, but uses the schemas of one that runs.
        on_progress: called with an object that has `phase`, `done` and `total`.
    """
    names = [files] if isinstance(files, str | os.PathLike) else list(files)
    client = None
    if not dry_run or at or Path(directory or DEFAULT_FOLDER).is_dir():
        client = admin_client(directory, at, token, ca)
    return run_import(
        names,
        client,
        table=table or TableOptions(),
        source=source,
        bad_rows_max=bad_rows_max,
        keep_conflicts=keep_conflicts,
        replace=replace,
        allow_deletions=allow_deletions,
        dry_run=dry_run,
        on_progress=on_progress or (lambda _: None),
        announce=lambda note: logging.getLogger("birdhouse").warning(note.labelled()),
    )


def run_import(
    names: Sequence[InputName],
    client: ApiClient | None,
    *,
    table: TableOptions,
    source: str,
    bad_rows_max: int | str | None,
    keep_conflicts: bool,
    replace: bool,
    allow_deletions: bool,
    dry_run: bool,
    on_progress: OnProgress,
    announce: Callable[[Diagnostic], None],
) -> ImportResult:
    """See `import_files`. Only a dry run may lack a client. `announce` is as in `upload.begin`."""
    if replace and keep_conflicts:
        raise InputError("cannot be combined with --keep-conflicts", key="--replace", hint="omit one of them")
    limit = BadRowsLimit.parse(bad_rows_max)
    entries: list[ImportEntry] = []
    try:
        if client:
            entries = read_history(client)
    except ImportFailed as error:
        if not dry_run:
            raise
        report([rules.SCHEMA_REMEMBERED(f"the schemas of earlier imports are not used: {error}")])
        client = None
    inputs = InputFiles(
        names,
        table,
        keep_conflicts=keep_conflicts,
        replaces=replace,
        entries=entries,
        source_name=source,
        client=client,
    )
    try:
        with tempfile.TemporaryDirectory(prefix="birdhouse-import-") as folder:
            readings = SortedReadings(Path(folder))
            with closing(TableReader(limit)) as reader:
                result, series = _read(inputs, reader, readings, on_progress)
            on_progress(Progress("checking", 0, result.readings))
            report([*inputs.diagnostics(result.readings), *_about_bad_rows(result)])
            if client is None or not result.readings:
                return result
            runs = stored_runs(inputs.tables, reader.series)
            for gaps in gathered(gap_observations(runs, entries)):
                readings.add(len(inputs.files), gaps)
            check_units(client, reader.units)
            if not keep_conflicts and not replace:
                check_conflicts(client, readings)
            if dry_run:
                return result
            if not allow_deletions:
                check_room(client, readings)
            description = ImportDescription(
                readings=result.readings,
                sources=_sources(inputs, series, source),
                tables=reader.imported_tables(),
                interval_series=tuple(sorted(reader.interval_series)),
                dated_runs=tuple(runs),
            )
            import_id = begin(client, description, readings.digest.digest(), entries, announce)
            stored, replaced = _store(
                client, import_id, readings, result.readings, on_progress, replace=replace
            )
    except OSError as error:
        problem = f"cannot sort the readings in {tempfile.gettempdir()}: {error.strerror}"
        raise ImportFailed(f"{problem} (TMPDIR selects another folder)") from error
    return msgspec.structs.replace(result, id=import_id, replaced=replaced, **stored._asdict())


def _store(
    client: ApiClient,
    import_id: str,
    readings: SortedReadings,
    total: int,
    on_progress: OnProgress,
    *,
    replace: bool,
) -> tuple[Stored, int]:
    """Store the readings and complete the import. Also return how many stored values were replaced.

    No instant is ever without a value. Most new values overwrite the old one in a single transaction. The
    others are stored beside it, and the old one is deleted afterwards.
    """

    def send(*, replaces: bool) -> Stored:
        with closing(readings.ordered()) as ordered:
            return upload(client, import_id, ordered, total, on_progress, replaces=replaces)

    outdated = find_outdated(client, readings) if replace else []
    values = [part for part in outdated if part.kind != REMAINDER_KIND]
    # Only an old value leads to its remainder, so a repeated import could not find that later.
    delete_outdated(client, [part for part in outdated if part.kind == REMAINDER_KIND])
    stored = send(replaces=bool(values))
    if delete_outdated(client, values):
        # If an instant has too many rows for one request, the rows of one look outdated to the other.
        send(replaces=False)
    complete(client, import_id)
    return stored, sum(len(part.digests) for part in values) // DIGEST_BYTES


def _read(
    inputs: InputFiles, reader: TableReader, readings: SortedReadings, on_progress: OnProgress
) -> tuple[ImportResult, _SeriesBySchema]:
    count = 0
    series: _SeriesBySchema = defaultdict(set)
    for number, file in enumerate(inputs.files):
        for columns in filter(len, reader.columns(file)):
            readings.add(number, columns)
            series[file.schema].update(columns.series.values)
            reported = count // _PROGRESS_READINGS
            count += columns.count_readings()
            # Report each multiple of `_PROGRESS_READINGS` that the count has just passed.
            for step in range(reported + 1, count // _PROGRESS_READINGS + 1):
                on_progress(Progress("reading", step * _PROGRESS_READINGS))
    reader.check(count)
    layouts = (table.layout for table in inputs.tables if table.layout)
    column_summary = summary(layouts, others="other columns")
    for unit in sorted(reader.converted):
        column_summary += f"; {unit} converted to °C"
    result = ImportResult(
        readings=count,
        new=0,
        known=0,
        bad_row_count=reader.bad_row_count,
        bad_rows=tuple(reader.bad_rows),
        devices=tuple(sorted({device for device, _ in reader.series})),
        kinds=tuple(sorted({kind for _, kind in reader.series})),
        columns=column_summary,
        remembered=tuple(dict.fromkeys(earlier.import_id for earlier in inputs.remembered)),
    )
    return result, series


def _sources(inputs: InputFiles, series: _SeriesBySchema, name: str) -> tuple[ImportedSource, ...]:
    sources = []
    for schema, stored in series.items():
        files = [file for file in inputs.files if file.schema == schema]
        layouts = {file.path: file.table.layout for file in files if file.table.layout}
        units = _units_by_kind(layouts.values())
        sources.append(
            ImportedSource(
                schema=schema,
                devices=tuple(sorted({device for device, _ in stored})),
                kinds=tuple(sorted({kind for _, kind in stored} - {REMAINDER_KIND})),
                name=_as_unicode(name),
                files={
                    _as_unicode(catalogue_name(path)): _as_unicode(layout.device_name or layout.device_prefix)
                    for path, layout in layouts.items()
                },
                options=stated_options(files[0].options),
                units=units,
                has_former_names=any(path in layouts for path in inputs.continued),
                tags=_tags(layouts),
            )
        )
    return tuple(sources)


def _units_by_kind(layouts: Iterable[Layout]) -> dict[str, list[str]]:
    """The distinct units of each kind, after conversion."""
    units: dict[str, list[str]] = {}
    for layout in layouts:
        for _, kind, file_unit in units_as_read(layout):
            conversions = layout.units.get(kind, {})
            unit = conversions.get(file_unit, file_unit)
            if not unit:
                continue
            units_of_kind = units.setdefault(kind, [])
            if unit not in units_of_kind:
                units_of_kind.append(unit)
    return units


def _tags(layouts: dict[Path, Layout]) -> dict[str, list[str]]:
    tags = defaultdict[str, set[str]](set)
    for path, layout in layouts.items():
        for tag in read_unused_tags(path, layout):
            tags[tag.heading].add(_as_unicode(tag.value))
    return {heading: sorted(values) for heading, values in tags.items() if len(values) <= _TAG_VALUES_MAX}


def _as_unicode(name: str | Path) -> str:
    """Replace what is not valid Unicode. The name of a file may be in any encoding."""
    return str(name).encode(errors="replace").decode()


def _about_bad_rows(result: ImportResult) -> list[Diagnostic]:
    if not result.bad_rows:
        return []
    shown = "".join(f"\n  {row}" for row in result.bad_rows[:_SHOWN_MAX])
    hint = "--json lists more." if result.bad_row_count > _SHOWN_MAX else ""
    return [rules.BAD_ROWS(f"left out {counted(result.bad_row_count, 'bad row')}:{shown}", hint)]
