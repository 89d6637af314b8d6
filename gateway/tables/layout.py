"""Everything that is decided once per file, so that all readers of its parts agree.

In a *wide* table, each column of numbers is a kind of reading. In a *long* one, each row is one reading (see
`roles`).
"""

from __future__ import annotations

from typing import Literal, NamedTuple

import msgspec

from gateway.tables.ambiguity import Question
from gateway.tables.copies import Copies
from gateway.tables.options import TableOptions
from underlay.diagnostics import Diagnostic, Rule

Container = Literal["text", "json", "jsonl", "workbook", "parquet"]
Shape = Literal["readings", "events"]
Verdict = Literal["dropped", "doubtful", "amid"]


class Field(msgspec.Struct, frozen=True, array_like=True):
    """A column of values."""

    name: str
    at: int
    """The index of the column, from 0."""
    unit: str = ""
    numeric: bool = True
    text: bool = False
    """Whether cells stay text even if they look like numbers. A column that is neither `numeric` nor `text`
    is mixed, like the states `on` and `21.5` of different sensors."""


class SkipRule(msgspec.Struct, frozen=True, array_like=True):
    """Rows with `cell` in the column `at` are not records. See `schema.Column.skip`."""

    at: int
    cell: str
    applies: bool = False
    """Whether readers follow the rule in this file. `skipped_rows` decides that."""


class Code(NamedTuple):
    """A number such as -9999 in a column. Readers take it for a value unless it is `dropped`."""

    at: int
    kind: str
    """The kind, if the column holds the values of several."""
    number: float
    verdict: Verdict


class Layout(msgspec.Struct, frozen=True, omit_defaults=True):
    """How a table is stored and what its columns mean. A column index of -1 means that there is none."""

    container: Container = "text"
    packing: str = ""
    """The compression, such as `gzip`. Empty if there is none."""
    encoding: str = "utf-8"
    line_end: str = "\n"
    sheet: str = ""
    separator: str = ","
    first_line: int = 1
    """The first line below the header."""
    names: tuple[str, ...] = ()
    native: bool = False
    """Whether these are JSON lines as the gateway writes them, whose payloads jobs decode."""

    device: int = -1
    kind: int = -1
    time: tuple[int, ...] = ()
    """The cells of these columns are joined with blanks. Without any, every row has the time 0."""
    sequence: int = -1
    t_gen: int = -1
    payload: int = -1
    fields: tuple[Field, ...] = ()
    wide: bool = False
    """Whether each field is a kind, so that a row holds several readings."""
    device_name: str = ""
    kind_name: str = ""

    decimal: str = "."
    missing: tuple[str, ...] = ()
    time_format: str = "s"
    timezone: str = ""
    second_pass: tuple[tuple[int, int], ...] = ()
    """Inclusive ranges of lines in which a repeated local time means the later moment."""
    diagnostics: tuple[Diagnostic, ...] = ()
    """Guesses and suspected problems. They do not name the file."""

    tags: tuple[int, ...] = ()
    """Columns whose cells are appended to the device's name, as in `north/soil`."""
    device_prefix: str = ""
    """A prefix for the names in the device column. It separates files that use the same device names."""
    unit: int = -1
    """The column with the unit of the value."""
    units: dict[str, dict[str, str]] = {}
    """By kind: the units that are converted, and their targets. The empty kind stands for all."""
    row_units: tuple[tuple[str, str, str], ...] = ()
    """Device, kind and unit after conversion, if a column has the units. See `units.units_as_read`."""
    unit_lines: int = 0
    """The lines between the header and `first_line`."""
    strict_width: bool = False
    """Whether a row with too few cells is rejected.

    If blanks separate the cells, nothing shows which cell is missing.
    """
    row_widths: tuple[int, ...] = ()
    """The regular numbers of cells, rising, if a table without a header has several. See `row_widths`."""
    sections: tuple[tuple[int, int, tuple[int, ...]], ...] = ()
    """Later headers with different columns.

    Each has its line, its width, and the new index of each of `names`.
    """
    time_range_s: tuple[float, float] | None = None
    """A row with a time outside this range is bad: its number has another scale than the column."""

    shape: Shape = "readings"
    """A series of readings has one value at an instant. Events form no series, and may share an instant."""
    columns: tuple[Field, ...] = ()
    """Every column with its type, whatever its role. The names are the headings, made distinct."""
    named: tuple[Field, ...] = ()
    """Further fields of every record, because a job names them. See `views`."""
    added_to_device: tuple[int, ...] = ()
    """The columns that detection added to the device's name (see `devices`).

    This excludes columns that the user stated and columns with a usual heading such as `device`.
    """
    series_tags: tuple[int, ...] = ()
    """Columns that tell series apart according to a partial schema. They need not be part of the device."""
    questions: tuple[Question, ...] = ()
    bookkeeping: tuple[int, ...] = ()
    """Columns that describe the export and not the row, such as row numbers. Copies may differ in them."""
    format_name: str = ""
    """The known format that gave the columns their meanings, if any."""
    header_rows: int = 1
    """How many lines were joined to give `names`."""
    copies: Copies | None = None
    """What readers skip, because earlier rows or another file of the input have it too."""
    total_lines: tuple[int, ...] = ()
    """The lines that hold totals of other lines, and are skipped. See `totals`."""
    is_set_apart: bool = False
    """Whether its devices were renamed because of the readings of other files. See `file_rules`."""
    kind_aliases: dict[str, str] = {}
    """If the rows name their kinds: the job's spelling of each kind that it spells differently."""
    value_aliases: dict[str, tuple[str, ...]] = {}
    """If the rows name their kinds: the fields under which the job reads a kind's value."""
    gaps: bool = False
    """Whether the reader of a wide table reports its markers, such as `unavailable`, and its empty cells.

    Imports and time-weighted jobs set this. An export then gives its gap records too.
    See `cells.GAP_FIELDS` and `cells.EMPTY_CELLS`.
    """
    gaps_after: tuple[tuple[str, str, float], ...] = ()
    """For a time-weighted job: the device, kind and time of each reading before a gap (`dated_gaps`)."""
    skip_rules: tuple[SkipRule, ...] = ()
    comma_in_time: bool = False
    """Whether an unquoted comma stands between the date and the time of day. See `row_repairs`."""
    column_units: dict[int, dict[str, str]] = {}
    """Like `units`, by column, for the columns that a job names."""
    unread: tuple[str, ...] = ()
    """The roles `sequence`, `t_gen` and `t_event`, if the job does not read them.

    A bad cell in the first two is no error. For a missing time, see `missing_times`.
    """
    has_no_times: bool = False
    """Whether the time is missing in every row. It is set only for a job that does not read times."""
    not_missing: tuple[str, ...] = ()
    codes: tuple[Code, ...] = ()
    """The error codes and the doubtful numbers of this file. See `code_verdicts`."""
    sentinel_cells: tuple[tuple[int, str, str], ...] | None = None
    """Column, kind and text of the cells that may get a verdict. None if unknown. See `code_search`."""
    stored_codes: dict[str, dict[float, tuple[Code, ...]]] = {}
    """By device and time, the verdicts that override `codes`, because the store has the row already."""
    partial_zone: str = ""
    """A zone other than UTC that some times have, while others have none. See `mixed_zones`."""
    has_one_offset: bool = False
    """Whether all times are known to end in the same offset, or in `Z`. See `mixed_zones`."""

    def with_missing(self, options: TableOptions) -> Layout:
        """A copy that knows which cells are no values."""
        return msgspec.structs.replace(
            self,
            missing=tuple(map(str, options.missing)),
            not_missing=tuple(map(str, options.not_missing)),
        )

    def keeping_codes(self) -> Layout:
        """A copy whose readers take error codes for numbers."""
        return msgspec.structs.replace(self, codes=(), stored_codes={}, not_missing=self.missing)

    def noting(self, *found: Diagnostic, replacing: Rule | None = None) -> Layout:
        """A copy with further diagnostics, and without the earlier ones of the rule `replacing`."""
        kept = list(self.diagnostics)
        if replacing:
            kept = [diagnostic for diagnostic in kept if diagnostic.code != replacing.code]
        return msgspec.structs.replace(self, diagnostics=tuple(dict.fromkeys((*kept, *found))))

    @property
    def value(self) -> Field | None:
        """The field `value`, or else the first one."""
        for field in self.fields:
            if field.name == "value":
                return field
        return self.fields[0] if self.fields else None

    @property
    def has_payloads(self) -> bool:
        """Whether the values are encoded as the gateway stores them."""
        return self.native or self.payload >= 0

    @property
    def in_place(self) -> bool:
        """Whether a range of the file's bytes can be read without those before it."""
        has_lines = self.container in ("text", "jsonl")
        return has_lines and not self.packing and not self.encoding.startswith(("utf-16", "utf-32"))
