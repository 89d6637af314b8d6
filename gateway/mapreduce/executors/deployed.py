"""Runs a job on a deployment through the gateway's HTTP API. All errors are raised as `JobFailed`."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import msgspec

from gateway.api_client import ApiClient, ApiError
from gateway.mapreduce.compute.bad_records import ERROR_BY_CAUSE
from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.engine.messages import JobState, SplitPlan
from gateway.mapreduce.engine.query_copies import is_query
from gateway.mapreduce.inputs.key_ranges import KeyRanges
from gateway.mapreduce.inputs.splits import BadFile
from gateway.mapreduce.inputs.stored.long_kinds import imported_full_names
from gateway.mapreduce.loading.job_input import with_names
from gateway.mapreduce.loading.job_modules import fitted
from gateway.mapreduce.model.job import JobSource
from gateway.mapreduce.output.empty_input import explain_empty_input
from gateway.mapreduce.output.parts import keep_parts
from gateway.mapreduce.output.results import Result
from gateway.mapreduce.output.task_diagnostics import task_diagnostics
from gateway.storage.import_records.catalogue import fetch_catalogue, tables_of
from underlay.diagnostics import Diagnostic
from underlay.messages import MESSAGE_BYTES_MAX

POLL_INTERVAL_S = 0.3
"""The longest pause between polls. A job that has just started is polled more often."""
UNREACHABLE_MAX_S = 60.0
"""Polling stops if the gateway is unreachable for this long. The job keeps running."""
REQUEST_CHUNKS = 128
"""The chunks of a result that one request fetches. The gateway and the client hold them in memory."""
_POLL_INTERVAL_MIN_S = 0.03


class JobApiClient:
    """A client for the job API. `url` is an `ApiClient`, or a URL that needs no token."""

    def __init__(self, url: str | ApiClient) -> None:
        self._api = url if isinstance(url, ApiClient) else ApiClient([url], "")

    def submit(self, source: JobSource, paths: Sequence[Path] = ()) -> JobState:
        """Submit a job. Raises JobFailed if the gateway rejects it."""
        document = {
            "name": source.name,
            "source": fitted(source).text,
            "file": source.file,
            "parameters": source.parameters,
            "paths": [str(path.absolute()) for path in paths],
        }
        if len(msgspec.msgpack.encode(document["paths"])) > MESSAGE_BYTES_MAX:
            problem = f"the names of {len(paths)} files exceed the {MESSAGE_BYTES_MAX} bytes of a submission"
            raise BadFile(problem, key="--input", hint="use --executor local or dask, or import the files")
        return _state(self._request("POST", "/jobs", msgspec.json.encode(document)))

    def job(self, id_: str) -> JobState:
        return _state(self._request("GET", f"/jobs/{id_}"))

    def jobs(self) -> dict[str, Any]:
        """All jobs, newest first, the workers, and the ready-made jobs."""
        answer: dict[str, Any] = msgspec.json.decode(self._request("GET", "/jobs"))
        return answer

    def series(self) -> list[tuple[str, str]]:
        """The kind and the device of each series that the gateway knows."""
        devices = msgspec.json.decode(self._request("GET", "/devices"))
        return [(latest["kind"], device["name"]) for device in devices for latest in device["latest"]]

    def full_kinds(self) -> dict[str, str]:
        """The full name of each kind that the gateway knows, by stored name. It is the same for most."""
        devices = msgspec.json.decode(self._request("GET", "/devices"))
        names: dict[str, str] = {}
        for latest in (latest for device in devices for latest in device["latest"]):
            kind = latest["kind"]
            names[kind] = max(names.get(kind, kind), latest.get("full_kind", kind), key=len)
        try:
            return names | imported_full_names(tables_of(fetch_catalogue(self._api.request)))
        except ApiError as error:
            raise _failure(error) from error

    def diagnostics(self, state: JobState) -> tuple[Diagnostic, ...]:
        """What can be said about a job without its source."""
        diagnostics = list(task_diagnostics(state.result(())))
        if state.searched:
            stored = None
            with suppress(JobFailed):  # the state is useful without the names
                stored = self.series()
            diagnostics.append(explain_empty_input(state.searched, stored))
        return tuple(diagnostics)

    def cancel(self, id_: str) -> JobState:
        return _state(self._request("DELETE", f"/jobs/{id_}"))

    def result(self, state: JobState) -> Result:
        """Download the result of a finished job."""
        parts = keep_parts(self._pieces(state, part) for part in range(len(state.chunks)))
        return msgspec.structs.replace(state.result(()), parts=parts)

    def follow(self, id_: str, on_progress: Callable[[JobState], None] = lambda _: None) -> JobState:
        """Poll until the job ends. Raises JobFailed if it fails or is cancelled."""
        began_s = last_reply_s = time.monotonic()
        while True:
            try:
                state = self.job(id_)
                last_reply_s = time.monotonic()
            except JobFailed:
                if time.monotonic() - last_reply_s > UNREACHABLE_MAX_S:
                    raise
                time.sleep(POLL_INTERVAL_S)
                continue
            on_progress(state)
            if state.state == "done":
                return state
            if state.state in ("failed", "cancelled"):
                if state.cause == "bad-file":
                    state.facts.check(state.name)  # the same error, with its choices
                error_type = ERROR_BY_CAUSE[state.cause]
                raise error_type(state.problem or f"job {state.name} ({state.id}) was cancelled")
            waited_s = last_reply_s - began_s
            time.sleep(min(POLL_INTERVAL_S, _POLL_INTERVAL_MIN_S + waited_s / 30))

    def splits(self, first: int, last: int, ranges: KeyRanges | None = None) -> list[SplitPlan]:
        """Return the splits that a job over these slots would have."""
        query: dict[str, object] = {"first": first, "last": last}
        if ranges is not None:
            query |= {"pattern": ranges.patterns, "low": ranges.low, "high": ranges.high}
        data = self._request("GET", f"/splits?{urlencode(query, doseq=True)}")
        return msgspec.json.decode(data, type=list[SplitPlan])

    def _pieces(self, state: JobState, part: int) -> Iterator[bytes]:
        for first in range(0, state.chunks[part], REQUEST_CHUNKS):
            yield self._request("GET", f"/jobs/{state.id}/parts/{part}?first={first}&count={REQUEST_CHUNKS}")

    def _request(self, method: str, path: str, body: bytes | None = None) -> bytes:
        try:
            return self._api.request(method, f"/api/v1{path}", body, repeatable=method == "DELETE")
        except ApiError as error:
            raise _failure(error) from error


def run_deployed(
    gateway: JobApiClient,
    source: JobSource,
    paths: Sequence[Path] = (),
    on_progress: Callable[[JobState], None] = lambda _: None,
) -> tuple[JobState, Result]:
    """Submit a job, wait for it, and download its result. Ctrl-C cancels the job.

    The result of a query's job is then removed from the store.
    """
    job_id = gateway.submit(source if paths else with_names(source), paths).id
    try:
        state = gateway.follow(job_id, on_progress)
        return state, gateway.result(state)
    except KeyboardInterrupt:
        gateway.cancel(job_id)
        raise
    finally:
        if is_query(source):
            with suppress(JobFailed):  # the result is then discarded when its lease ends
                gateway.cancel(job_id)


def _failure(error: ApiError) -> JobFailed:
    if error.where == "input":
        return BadFile(str(error))
    if error.status:
        return JobFailed(str(error))
    return JobFailed(
        f"{error}. `birdhouse serve` or `birdhouse up` starts one, and --at names it; "
        "without one, use --input FILE, or a [[job]] in a spec that runs in the simulation"
    )


def _state(data: bytes) -> JobState:
    """Decode a job's state. JSON encodes infinity as null, so null fields get their defaults."""
    fields = msgspec.json.decode(data).items()
    return msgspec.convert({name: value for name, value in fields if value is not None}, JobState)
