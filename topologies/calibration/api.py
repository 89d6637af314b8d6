"""The steps of `birdhouse calibrate`: read a log, fit it, and compare a simulation with it."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from msgspec.structs import replace

from gateway.tables.opening.containers import packing_of, unpacked
from gateway.tables.opening.encodings import warn_about_guess
from gateway.tables.option_checks import checked
from gateway.tables.options import TableOptions
from topologies.calibration.comparison import (
    block_ratios,
    drifts,
    prediction,
    reception,
    simulate,
    with_combined,
)
from topologies.calibration.fit import Fit, fit, independent
from topologies.calibration.log import Flags, Log
from topologies.calibration.ping import is_ping, read_ping
from topologies.calibration.results import Calibration, ReceiverResult, delivery_text, toml_of
from topologies.calibration.table import delimited_rows, read_table
from topologies.calibration.uplinks import is_json, json_rows
from topologies.formats import seconds
from topologies.reporting.charts.images import format_of
from topologies.rules.studies import CENSORED_GAPS, FEW_GAPS, LINK_DRIFT
from underlay.diagnostics import Diagnostic, report, visible
from underlay.errors import InputError
from underlay.support.text import encoding_of
from underlay.wording import counted

FRAMES_MIN = 200
RECEPTIONS_MIN = 20
GAPS_MIN = 20
_CENSORED_LOSS_MAX_RATIO = 0.25
_SIMULATED_FRAMES = 100_000
_SIMULATIONS_MAX = 20


def calibrate(
    log: Path | str,
    *,
    period_s: float | None = None,
    timeout_s: float | None = None,
    device: str | None = None,
    host: str | None = None,
    sequence_column: str | None = None,
    time_column: str | None = None,
    gateway_column: str | None = None,
    encoding: str = "",
    chart: Path | str | None = None,
) -> Calibration:
    """Fit link settings to the log of a real link. Raises InputError, also for too little data.

    Args:
        log: the output of `ping`, a LoRaWAN server's JSON, or a table with a row for each reception.
        period_s: the time between frames; defaults to what the log shows.
        timeout_s: for Windows' ping, the time from a lost request to the next; defaults to 5.
        device: the sender, if a table has several.
        host: the name or address that was pinged, if the log has several.
        sequence_column: a heading that is not recognised; `time_column` and `gateway_column` likewise.
        encoding: the text encoding, such as `cp850`; detected by default.
        chart: an SVG, PNG or PDF file to write.
    """
    for key, value in (("--period", period_s), ("--timeout", timeout_s)):
        if value is not None and not 1e-4 <= value <= 1e6:
            raise InputError(f"{value:g} is out of range (0.0001 to 1000000 seconds)", key=key)
    if chart is not None:
        format_of(Path(chart))
    columns = {"sequence": sequence_column, "time": time_column, "gateway": gateway_column}
    measured = read_log(Path(log), columns, device, period_s, timeout_s, host, encoding)
    fitted = fit(measured)
    # Simulate a short log several times, to get about `_SIMULATED_FRAMES` frames in all.
    seeds = range(min(_SIMULATED_FRAMES // len(measured.times_s) + 1, _SIMULATIONS_MAX))
    baseline = independent(measured)
    fitted_runs = [simulate(measured, fitted, seed) for seed in seeds]
    baseline_runs = [simulate(measured, baseline, seed) for seed in seeds]
    receivers = compared(known=measured, measured=measured, fitted=fitted_runs, baseline=baseline_runs)
    if chart is not None:
        from topologies.calibration.charts import draw

        draw(measured, receivers, Path(chart))
    diagnostics = visible([*measured.diagnostics, *_diagnostics(measured, fitted, receivers)])
    report(diagnostics)
    names_by_loss = sorted(fitted.links, key=lambda name: fitted.links[name]["loss_ratio"])
    best_first = {name: fitted.links[name] for name in names_by_loss}
    return Calibration(
        toml=toml_of(Fit(best_first, fitted.common)),
        links=fitted.links,
        common=fitted.common,
        receivers=receivers,
        frames=len(measured.times_s),
        period_s=measured.period_s,
        duplicates=measured.duplicates,
        resets=int(measured.segments[-1]),
        wraps=measured.wraps,
        diagnostics=diagnostics,
    )


def read_log(
    path: Path,
    columns: Mapping[str, str | None] | None = None,
    device: str | None = None,
    period_s: float | None = None,
    timeout_s: float | None = None,
    host: str | None = None,
    encoding: str = "",
) -> Log:
    """Read the output of ping, a table or JSON. The content decides the format. Raises InputError."""
    text, guesses = _read_text(path, encoding)
    lines = re.split(r"\r\n?|\n", text)  # `splitlines` also splits at letters of an unknown code page
    columns = columns or {}
    try:
        if is_json(text) or not is_ping(lines):
            if host:
                raise InputError("is not the output of ping", key="--host", hint="use --device for a table")
            if is_json(text):
                rows = json_rows(text, columns)
            else:
                rows = delimited_rows(lines, columns.get("sequence"))
            log = read_table(rows, columns, device, period_s)
        elif device or any(columns.values()):
            raise InputError(
                "is the output of ping", hint="--device and the column options are for tables; use --host"
            )
        else:
            log = read_ping(lines, host, period_s, timeout_s)
    except InputError as error:
        raise InputError(error.problem, file=path, key=error.key, hint=error.hint) from None
    if timeout_s and not log.timeout_s:
        raise InputError("is not the output of Windows' ping", file=path, hint="leave out --timeout")
    _check_size(log, path)
    receivers = tuple(name or "link" for name in log.receivers)
    return replace(log, receivers=receivers, diagnostics=(*guesses, *log.diagnostics))


def _read_text(path: Path, encoding: str) -> tuple[str, list[Diagnostic]]:
    """A file's text without byte order marks and padding, and the warning for a guessed encoding."""
    encoding = checked(TableOptions(encoding=encoding)).encoding
    with unpacked(path, packing_of(path)) as file:
        data = file.read()
    guesses = []
    if not encoding:
        encoding = encoding_of(data)
        guesses = warn_about_guess(data, encoding)
    # A serial line's noise must not make the whole log unreadable.
    text = data.decode(encoding, "replace")
    return text.replace("\ufeff", "").strip("\x1a\0"), guesses


def _check_size(log: Log, path: Path) -> None:
    frames = len(log.times_s)
    received = int(log.combined.sum())
    if frames < FRAMES_MIN or received < RECEPTIONS_MIN:
        raise InputError(
            f"too little data: {counted(frames, 'frame')} sent and {received:,} received",
            file=path,
            hint=f"record at least {FRAMES_MIN} sent and {RECEPTIONS_MIN} received frames",
        )


def compared(
    known: Log, measured: Log, fitted: Sequence[Flags], baseline: Sequence[Flags]
) -> tuple[ReceiverResult, ...]:
    """Compare `measured` with simulations of its frames. The fit and the intervals come from `known`."""
    names = (*measured.receivers, "combined")
    known_rows = with_combined(known.heard)
    fitted = list(map(with_combined, fitted))
    baseline = list(map(with_combined, baseline))
    return tuple(
        ReceiverResult(
            name=names[row],
            measured=reception(measured, [heard]),
            fitted=reception(measured, [run[row] for run in fitted]),
            independent=reception(measured, [run[row] for run in baseline]),
            prediction=prediction(known_rows[row]),
            halves=block_ratios(heard, 2),
            drifts=drifts(heard),
        )
        for row, heard in enumerate(with_combined(measured.heard))
    )


def _diagnostics(log: Log, fitted: Fit, receivers: Sequence[ReceiverResult]) -> Iterator[Diagnostic]:
    # With several receivers, the last result is their combination, which gets the common settings.
    for receiver, settings in zip(receivers, [*fitted.links.values(), fitted.common], strict=False):
        first, second = receiver.halves
        gaps = sum(receiver.measured.gaps.values())
        subjects = [receiver.name] if len(receivers) > 1 else []
        if receiver.drifts:
            yield LINK_DRIFT(
                f"delivery is {delivery_text(first)} in the first half "
                f"and {delivery_text(second)} in the second",
                "The settings describe the average; also try both ends of the interval.",
                subjects=subjects,
                magnitude=abs(first - second),
            )
        if settings.get("outage_s"):
            key = "outage_s"
        elif settings.get("fade_s"):
            key = "fade_s"
        else:
            continue
        lost_by_gap_length = {length: length * count for length, count in receiver.measured.gaps.items()}
        longest_complete = receiver.measured.complete_gap_max_frames
        # A longer gap is censored: the log lacks its start or its end.
        censored = sum(lost for length, lost in lost_by_gap_length.items() if length > longest_complete)
        if censored > _CENSORED_LOSS_MAX_RATIO * sum(lost_by_gap_length.values()):
            bound_s = max(lost_by_gap_length) * (log.timeout_s or log.period_s)
            yield CENSORED_GAPS(
                f"the log gives only a lower bound of {seconds(bound_s)} for the longest gap, "
                f"so {key} is extrapolated and may be far too short",
                "Record without pauses, until the link has failed and recovered several times.",
                subjects=subjects,
                magnitude=bound_s,
            )
        elif gaps < GAPS_MIN:
            problem = f"the durations are estimated from only {counted(gaps, 'gap')}"
            yield FEW_GAPS(problem, "Record a longer log.", subjects=subjects, magnitude=-gaps)
