"""Summarizes and saves the result of a job."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path

from gateway.mapreduce.api.job_runs import Outcome
from gateway.mapreduce.output.results import Result
from gateway.tables.database import has_duckdb
from underlay.diagnostics import visible
from underlay.errors import InputError
from underlay.support.files import replacing, writing
from underlay.support.packages import require
from underlay.wording import abridged_list, counted, size

_FORMS = {".csv": "csv", ".jsonl": "jsonl", ".ndjson": "jsonl", ".parquet": "parquet"}


def summary_lines(outcome: Outcome, *, with_digest: bool = True) -> list[str]:
    result, state = outcome.result, outcome.state
    rows = result.row_count
    lines = [f"{counted(result.records, 'record')}, {counted(rows, 'row')}"]
    if with_digest:
        lines[0] += f"; sha256 {result.digest[:16]}"
    if state is not None:
        maps = counted(state.maps, "map")
        reduces = counted(state.reduces, "reduce")
        lines.append(f"{maps} ({state.local_maps} data-local), {reduces}, {state.seconds:.1f} s")
        lines.append(
            f"read {size(state.read_bytes)}, of which {size(state.read_far_bytes)} from other hosts; "
            f"{size(state.shuffled_bytes)} between workers; result {size(state.result_bytes)}"
        )
    units = _units_text(result)
    if units:
        lines.append(f"units: {units}")
    if not result.units and result.facts.units and result.facts.units.integrals:
        lines.append(f"integrals in: {', '.join(sorted(result.facts.units.integrals.values()))}")
    counters = result.counters
    if counters:
        lines.append("counters: " + ", ".join(f"{name} {total}" for name, total in counters.items()))
    return lines + [
        diagnostic.labelled()
        for diagnostic in visible(outcome.diagnostics)
        if diagnostic.severity != "warning"
    ]


def column_types(result: Result) -> dict[str, str]:
    """The SQL types of the columns for which they are known."""
    types = dict(result.column_types)
    if result.window_s:
        types[result.key_names[-1]] = "TIMESTAMPTZ" if result.timezone else "TIMESTAMP"
    return types


def check_output(path: Path | None, form: str, inputs: Sequence[Path] = ()) -> None:
    """Check before a job runs that its result can be written. Raises InputError or Unavailable.

    Args:
        path: the file, or None for standard output.
        form: "csv", "jsonl", "parquet", or "table" to choose by the file's suffix.
        inputs: files that must not be overwritten.
    """
    if path is None:
        if form == "parquet":
            raise InputError("Parquet cannot be printed", key="--format", hint="add --out FILE")
        return
    check_folder(path, "--out")
    if path.resolve() in map(Path.resolve, inputs):
        raise InputError(
            "the result would overwrite this input", file=path, key="--out", hint="choose another name"
        )
    if _form_of(path, form) == "parquet" and not has_duckdb():
        require("duckdb")


def write(outcome: Outcome, path: Path, form: str) -> str:
    """Write a result and return a description of the file. Raises InputError or JobFailed.

    `path` and `form` are as in `check_output`. A Parquet file keeps the summary and the warnings as metadata.
    """
    form = _form_of(path, form)
    result = outcome.result
    if form == "parquet":
        from gateway.mapreduce.output.parquet import write_parquet

        metadata = _parquet_metadata(outcome)
        batches = result.batches()
        types = write_parquet(next(batches), path, column_types(result), metadata, further=batches)
        columns = ", ".join(f"{name} {sql_type}" for name, sql_type in types.items())
        return f"{path} ({columns})"
    with writing(path), replacing(path, durable=False) as partial, partial.open("wb") as file:
        file.writelines(map(str.encode, result.texts(form)))
    return str(path)


def _parquet_metadata(outcome: Outcome) -> dict[str, str]:
    result = outcome.result
    summary = summary_lines(outcome)
    for diagnostic in visible(outcome.diagnostics):
        if diagnostic.severity == "warning":
            summary.append(diagnostic.labelled())
    metadata = {"birdhouse.sha256": result.digest, "birdhouse.summary": "\n".join(summary)}
    if result.units:
        metadata["birdhouse.units"] = json.dumps(result.units, ensure_ascii=False)
    if result.kind_units:
        metadata["birdhouse.kind_units"] = json.dumps(result.kind_units, ensure_ascii=False)
    return metadata


def _units_text(result: Result) -> str:
    """Such as "mean, max in °F". If the columns' units are not known, it names those of the readings."""
    names_by_unit: dict[str, list[str]] = {}
    for name, unit in (result.units or result.kind_units).items():
        names_by_unit.setdefault(unit, []).append(name)
    verb = "in" if result.units else "read in"
    return "; ".join(f"{abridged_list(names, 8)} {verb} {unit}" for unit, names in names_by_unit.items())


def _form_of(path: Path, form: str) -> str:
    chosen = _FORMS.get(path.suffix.lower(), "") if form == "table" else form
    if not chosen:
        raise InputError(
            f"cannot infer the format from {path.suffix or 'a name without a suffix'}",
            file=path,
            key="--out",
            hint=f"use --format, or one of the suffixes {', '.join(_FORMS)}",
        )
    return chosen


def check_folder(path: Path, key: str) -> None:
    if not path.absolute().parent.is_dir():
        raise InputError("there is no such folder", file=path.parent, key=key)
