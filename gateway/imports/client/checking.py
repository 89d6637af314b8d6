"""Reads and checks an import's files as the input of a job, so that both accept the same tables.

A `Layout` says what the columns of a file mean (`gateway.tables.layout`). `Remembered` says how an
earlier import has read similar files (`sources`).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from gateway import rules
from gateway.api_client import ApiClient
from gateway.imports.client.downloads import without_repeats
from gateway.imports.client.earlier_devices import EarlierDevices
from gateway.imports.client.repeats import check_repeats
from gateway.imports.client.samples import StoredPages
from gateway.imports.client.sources import (
    Remembered,
    SourceMemory,
    catalogue_name,
    stated_options,
    stored_kinds,
)
from gateway.imports.client.stored_codes import stored_codes
from gateway.imports.client.uncatalogued import continued_layouts, with_stored_labels
from gateway.imports.client.unit_clashes import check_losses
from gateway.mapreduce.aggregates import Count
from gateway.mapreduce.compute.examination import examine
from gateway.mapreduce.duplicates.marking import check_devices
from gateway.mapreduce.inputs.splits import BadFile, FileSplit, InputPlan, as_bad_file, plan_inputs
from gateway.mapreduce.loading.job_input import expected_input
from gateway.mapreduce.model.job import SAME_INSTANT_PARAMETER, Job, JobSource, Plain, with_table
from gateway.mapreduce.model.query import Observations
from gateway.mapreduce.output.diagnosis import diagnose
from gateway.mapreduce.output.results import Result
from gateway.meaning import QUANTITIES, is_one_of
from gateway.storage.import_records.catalogue import ImportEntry
from gateway.tables.ambiguity import Ambiguous, Choice
from gateway.tables.checking.code_verdicts import with_codes
from gateway.tables.checking.series_rules import as_device
from gateway.tables.columns.devices import may_be_shared
from gateway.tables.columns.views import as_rows
from gateway.tables.copies import EACH_FILE
from gateway.tables.layout import Layout
from gateway.tables.opening.empty_files import without_empty
from gateway.tables.opening.locations import InputName, input_files
from gateway.tables.opening.sheet_paths import sheet_of, workbook_of
from gateway.tables.options import MissedKeys, TableOptions
from gateway.tables.rules import COLUMN_GUESSED, DATED_DEVICES, DUPLICATES, NON_NUMERIC, YEAR_GUESSED
from gateway.tables.schema import embedded
from gateway.tables.schema_saving import schemas_of
from gateway.tables.sheet_selection import sheets_of
from gateway.tables.survey import about_duplicates
from gateway.tables.uncatalogued_names import may_be_renamed
from underlay.diagnostics import Diagnostic
from underlay.wording import abridged_list


def job() -> Job:
    """A job that selects every reading and tells all series apart. It is never run."""
    return Observations().key("device", "kind").aggregate(n=Count())


class InputFile(NamedTuple):
    """One table of an import."""

    path: Path
    table: FileSplit
    options: TableOptions
    """The user's options, with the schema of an earlier import if one applies."""
    schema: str
    """The text of the exact schema with which it is read."""
    layout: Layout
    """The detected layout. For an event log, `table` has another layout, with one record per row."""


class InputFiles:
    """The files of one import, read like the earlier ones in `entries`. Raises InputError."""

    def __init__(
        self,
        names: Sequence[InputName],
        options: TableOptions,
        *,
        keep_conflicts: bool,
        replaces: bool = False,
        entries: Sequence[ImportEntry] = (),
        source_name: str = "",
        client: ApiClient | None = None,
    ) -> None:
        if not names:
            raise BadFile("there are no files to import")
        text = f"from {__name__} import job\n"
        parameters: dict[str, Plain] = {SAME_INSTANT_PARAMETER: "keep"} if keep_conflicts else {}
        source = JobSource("import", "import.py", text, parameters)
        self._memory = SourceMemory(entries, source_name, embedded(options))
        self._source = with_table(source, self._memory.options)
        self._plan = InputPlan()
        self._client = client
        self._replaces = replaces
        self._pages = StoredPages(client) if client else None
        self._earlier_devices = EarlierDevices(client, entries) if client else None
        self._renamed: list[Path] = []
        """The files that got their devices from earlier imports."""
        self._kept_apart: set[str] = set()
        """The files that a job would join, but that an earlier import has stored as devices of their own."""
        self._stored_tables = [
            table for entry in entries if entry.state != "undone" for table in entry.tables
        ]
        self.continued: list[Path] = []
        """The files that keep the names under which release 0.3.0 stored their readings."""
        self.files: list[InputFile] = []
        self.remembered: dict[Remembered, list[Path]] = {}
        with as_bad_file():
            paths = without_empty(input_files(names, text=False))
            sheets = sheets_of(paths, self._memory.options)
            paths = [sheet for path in paths for sheet in sheets.get(path, [path])]
            divided = self._memory.divide(paths)
            self._stored_kinds = stored_kinds(entries, paths, self._memory.options)
        for (earlier, code_page), own_paths in divided.items():
            self._add(own_paths, earlier, code_page)
        check_devices(self._plan.only(lambda file: file.path not in self._kept_apart))
        self._skip_repeats(keep_conflicts=keep_conflicts)
        self.tables = self._plan.tables
        for table in self.tables:
            _refuse_guessed_year(table)
        if client:
            check_repeats(
                client,
                {file.path: file.layout for file in self.files},
                entries,
                has_stated_device=bool(stated_options(self._memory.options).device),
                keep_conflicts=keep_conflicts,
            )

    def _add(self, paths: list[Path], earlier: Remembered | None, code_page: str) -> None:
        """Add files that are read like the import `earlier`. None means that no earlier import applies."""
        user_options = self._memory.options
        options = earlier.options_for(user_options) if earlier else user_options
        options = replace(options, encoding=code_page or options.encoding)
        expected = expected_input(self._source)
        # An import stores every column, whatever the job that checks it reads.
        wanted = replace(expected.wanted, time=True, needs_dates=True, unread=(), is_complete=False)
        wanted = replace(
            wanted, stored_kinds=tuple(self._stored_kinds.items()), has_remembered_schema=bool(earlier)
        )
        expected = replace(expected, options=options, wanted=wanted)
        if earlier and expected.missed_keys == "add-or-stop":
            expected = replace(expected, missed_keys="stop")
        if expected.missed_keys == "keep":  # a job that shows its devices would lose the added columns
            expected = replace(expected, wanted=replace(expected.wanted, attributes=("kind",)))
        with _explaining(earlier):
            plan = plan_inputs(paths, expected)
        tables = {}
        layouts = {}
        for path, table, layout in zip(plan.read_paths, plan.files, plan.layouts, strict=True):
            if layout is None or table.layout is None:  # an empty export
                continue
            layout = replace(layout, column_units={})  # a stored cell keeps the unit of its heading
            if earlier:
                in_job = layout.device_name
                layout = earlier.aligned(path, layout, user_options)
                if earlier.source.files.get(catalogue_name(path)) == layout.device_name != in_job:
                    self._kept_apart.add(table.path)
                self._memory.check(path, layout)
                if earlier.source.has_former_names:
                    self.continued.append(path)
                self.remembered.setdefault(earlier, []).append(path)
            self._memory.check_tags(path, layout, self._pages)
            if layout.is_set_apart and not plan.files_are_devices:
                _confirm_names(path, layout, earlier)
            as_read = replace(
                table.layout,
                units=layout.units,
                column_units={},
                device_name=layout.device_name,
                device_prefix=layout.device_prefix,
            )
            tables[path] = _as_stored(replace(table, layout=as_read))
            layouts[path] = layout
        for path, layout in self._with_earlier_devices(layouts).items():
            names = {"device_name": layout.device_name, "device_prefix": layout.device_prefix}
            as_read = replace(tables[path].layout or layout, **names).noting(replacing=DATED_DEVICES)
            tables[path] = replace(tables[path], layout=as_read)
            layouts[path] = layout
            self._renamed.append(path)
        for path, layout in self._former_layouts(layouts, earlier, expected.missed_keys).items():
            layout = with_codes(path, layout, may_drop=True)
            tables[path] = _as_stored(replace(tables[path], layout=layout))
            layouts[path] = layout
            self.continued.append(path)
        check_losses(tables.values(), options)
        if options.device == EACH_FILE:
            options = replace(options, device="")
        for schema, alike in schemas_of(layouts, options):
            text = schema.toml()
            # As a remembered option, the earlier code page would apply to later files in UTF-8 too.
            given = replace(options, encoding=user_options.encoding)
            for path in alike:
                file = InputFile(path, tables[path], given, text, layouts[path])
                self.files.append(self._with_stored_codes(file))
        self._plan = replace(
            plan,
            paths=(*self._plan.paths, *plan.paths),
            files=(*self._plan.files, *tables.values()),
            layouts=(*self._plan.layouts, *layouts.values()),
        )

    def _with_earlier_devices(self, layouts: dict[Path, Layout]) -> dict[Path, Layout]:
        device = stated_options(self._memory.options).device
        if self._earlier_devices is None or device not in ("", EACH_FILE):
            return {}
        if device == EACH_FILE:
            sheets = {path: layout for path, layout in layouts.items() if sheet_of(path)}
            return self._earlier_devices.renamed(sheets, joins=False)
        return self._earlier_devices.renamed(layouts)

    def _with_stored_codes(self, file: InputFile) -> InputFile:
        """Follow the store's verdict on the error codes of stored rows, unless the import replaces them.

        Events are never replaced, so one with another verdict would be stored a second time.
        """
        assert file.table.layout is not None
        if self._pages is None or (self._replaces and file.table.layout.shape != "events"):
            return file
        codes = stored_codes(self._pages, file.table.file, file.table.layout, self._stored_tables)
        table = replace(file.table, layout=replace(file.table.layout, stored_codes=codes))
        return file._replace(table=table, layout=replace(file.layout, stored_codes=codes))

    def _skip_repeats(self, *, keep_conflicts: bool) -> None:
        self._plan = without_repeats(self._plan, keep_conflicts=keep_conflicts, replaces=self._replaces)
        copies = {table.path: table.layout.copies for table in self._plan.files if table.layout}
        for number, file in enumerate(self.files):
            assert file.table.layout is not None
            layout = replace(file.table.layout, copies=copies[file.table.path])
            self.files[number] = file._replace(table=replace(file.table, layout=layout))

    def _former_layouts(
        self, layouts: dict[Path, Layout], earlier: Remembered | None, missed: MissedKeys
    ) -> dict[Path, Layout]:
        user_options = self._memory.options
        if self._client is None or user_options.schema:
            return {}
        if user_options.device == EACH_FILE:
            user_options = replace(user_options, device="")
        maybe_renamed = {
            path: layout for path, layout in layouts.items() if earlier or may_be_renamed(layout)
        }
        continued = continued_layouts(self._client, maybe_renamed, user_options, missed)
        for path, layout in (layouts | continued).items():
            former = with_stored_labels(self._client, path, layout)
            if former != layout:
                continued[path] = former
        return continued

    def diagnostics(self, readings: int) -> Iterator[Diagnostic]:
        """Examine all rows. Raises BadFile if the files mix two series."""
        yield from self._about_remembered()
        findings = examine(self._source, self._plan.splits())
        result = Result((), 0.0, (), readings, findings=findings)
        diagnostics = diagnose(
            self._source, self._plan, result, keep_flag="--keep-conflicts", keeps_times=True
        )
        if all(table.layout and table.layout.shape == "events" for table in self.tables):
            for diagnostic in diagnostics:
                if diagnostic.code not in (DUPLICATES.code, NON_NUMERIC.code):
                    yield diagnostic
            return
        yield from (diagnostic for diagnostic in diagnostics if diagnostic.code != DUPLICATES.code)
        if findings.repeated_within_files:  # the overlap between files is stored once
            yield about_duplicates(findings.repeated_within_files)
        texts = findings.tally.texts
        if texts and all(diagnostic.code != NON_NUMERIC.code for diagnostic in diagnostics):
            hint = "They are stored as text. If they mean no reading, use --missing."
            yield NON_NUMERIC(f"{texts:,} of {readings:,} values are text", hint)
        yield from self._unnamed_kinds()

    def _about_remembered(self) -> Iterator[Diagnostic]:
        if self.continued:
            files = _file_names(self.continued)
            yield rules.SCHEMA_REMEMBERED(f"kept the names under which the store has readings of {files}")
        if self._renamed:
            files = _file_names(self._renamed)
            yield rules.SCHEMA_REMEMBERED(f"kept the devices of earlier imports for {files}")
        by_zone: dict[str, list[Remembered]] = {}
        for earlier in self.remembered:
            zone = self._memory.options.timezone or earlier.source.options.timezone
            by_zone.setdefault(zone, []).append(earlier)
        for zone, schemas in by_zone.items():
            files = _file_names([path for earlier in schemas for path in self.remembered[earlier]])
            ids = list(dict.fromkeys(str(earlier.import_id) for earlier in schemas))
            origin = "schema of import" if len(ids) == 1 else "schemas of imports"
            message = f"read {files} with the {origin} {abridged_list(ids, 3)}"
            if zone:
                message += f", in the time zone {zone}"
            yield rules.SCHEMA_REMEMBERED(message, "Options override it, and a new --source NAME ignores it.")

    def _unnamed_kinds(self) -> Iterator[Diagnostic]:
        """Warn about tables whose kind is only a guess.

        A job assumes that such a table has the kind that the job selects. An import selects no kind.
        """
        files: dict[str, list[str]] = {}
        for file in self.files:
            layout = file.table.layout
            kind = ""
            if layout and not layout.native and layout.shape == "readings":
                kind = layout.kind_name
            if kind and not is_one_of(kind, QUANTITIES) and not stated_options(file.options).kind:
                files.setdefault(kind, []).append(file.table.name)
        for kind, names in files.items():
            others = f" in this file and {len(names) - 1:,} more" if len(names) > 1 else ""
            problem = f"there is no kind column{others}, so the readings get the kind {kind!r}"
            yield rules.UNNAMED_KIND(problem, "Name it, as with --kind temperature.", file=names[0])


def _file_names(paths: Sequence[Path]) -> str:
    """List files for a note. A workbook is named once for all its sheets."""
    return abridged_list([path.name for path in dict.fromkeys(map(workbook_of, paths))], 3)


def _refuse_guessed_year(table: FileSplit) -> None:
    """Raise BadFile if the year is a guess, because a second import would not replace the wrong dates."""
    if not table.layout:
        return
    for diagnostic in table.layout.diagnostics:
        if diagnostic.code == YEAR_GUESSED.code:
            raise BadFile(f"{diagnostic.message}. {diagnostic.hint}", file=table.name)


def _confirm_names(path: Path, layout: Layout, earlier: Remembered | None) -> None:
    """Ask the user about a file whose devices were renamed because another file has the same names.

    Imported alone, it would get other names. Raises Ambiguous unless an earlier import used the same names.
    """
    name = layout.device_name or layout.device_prefix
    if earlier and earlier.source.files.get(catalogue_name(path)) == name:
        return
    choices = [Choice(f"they are different devices, here named {name}...", TableOptions(device=EACH_FILE))]
    if may_be_shared(layout):
        choices.append(as_device(layout, []))
    problem = "has the device names of another file, but other readings (--keep-conflicts merges them)"
    raise Ambiguous(problem, choices, file=path)


@contextmanager
def _explaining(earlier: Remembered | None) -> Iterator[None]:
    """Add the earlier import to the hint of an error.

    The user has given no schema, and must learn that one is involved.
    """
    try:
        yield
    except BadFile as error:
        if earlier is None or isinstance(error, Ambiguous):
            raise
        hint = f"it was read like import {earlier.import_id}; if it is from another source, add --source NAME"
        if error.hint:
            hint = f"{error.hint}; {hint}"
        raise BadFile(error.problem, file=error.file, key=error.key, hint=hint) from error


def _as_stored(table: FileSplit) -> FileSplit:
    """The table with the layout in which it is stored.

    An event log is stored by row, with all its columns, so it does not matter which is its value.
    """
    layout = table.layout
    if not layout or layout.shape != "events":
        return table
    return replace(table, layout=as_rows(layout).noting(replacing=COLUMN_GUESSED))
