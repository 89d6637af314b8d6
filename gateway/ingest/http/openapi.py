"""Adds request bodies and answers to the OpenAPI document.

The endpoints use msgspec, whose types FastAPI cannot describe, so their schemas are generated here.
"""

from __future__ import annotations

from functools import cache
from typing import Any

import msgspec
from fastapi import FastAPI

from gateway.devices.tokens import IssuedToken, TokenState
from gateway.imports.server.undo import UndoProgress
from gateway.imports.server.undo_safety import Begun
from gateway.ingest.http import answers
from gateway.ingest.http.answers import JobState
from gateway.ingest.http.endpoints.jobs import JobRequest
from gateway.ingest.http.roles import POSTS_READINGS
from gateway.mapreduce.engine.messages import SplitPlan
from gateway.messages import DeadLetter, DestinationState, IgnoredTopic, RouteState
from gateway.observations.formats.decoder import JSON, MSGPACK, SENML_CBOR, SENML_JSON
from gateway.observations.formats.documents import Document
from gateway.observations.formats.senml import SenmlRecord
from gateway.storage.deletion.messages import (
    Completion,
    DeletionProgress,
    PreviewPage,
    PreviewPart,
    Selection,
)
from gateway.storage.import_records.catalogue import ImportDescription, ImportEntry, State
from gateway.storage.import_records.conflicts import Conflicts
from gateway.storage.import_records.readings import ImportCounts
from gateway.storage.picture_search import Search, SearchProgress
from gateway.storage.receipts import Offers, Receipts
from gateway.storage.retention.holds import Confirmation, LimitsState
from gateway.storage.retention.limits import Budget
from gateway.storage.series.listing import SeriesList
from underlay.faults import KINDS
from underlay.faults.live import Pace
from underlay.faults.requests import FaultRequest

Content = dict[str, Any]
"""By media type: the type of a JSON body, or a sentence that describes any other."""

_JPEG = {"image/jpeg": "A photograph."}
_ROWS = {"application/x-ndjson": "One JSON object per line.", "text/csv": "RFC 4180, with a header."}
_ENCODED_ROWS = {"application/octet-stream": "The rows as the workers encoded them."}
_OBSERVATIONS: Content = {
    JSON: Document | list[Document],
    MSGPACK: "[[device, sequence], kind, t_event, t_gen, payload], or an array of these.",
    SENML_JSON: list[SenmlRecord],
    SENML_CBOR: "A SenML pack (RFC 8428, section 6).",
}
_BODIES: dict[str, Content] = {
    "POST /observations": _OBSERVATIONS,
    "POST /topics/{topic}": {**_OBSERVATIONS, JSON: Any, "text/plain": "A value such as 21.5.", **_JPEG},
    "POST /devices/{device}/offers": {JSON: Offers},
    "POST /devices/{device}/offers/search": {JSON: Search},
    "POST /imports": {
        MSGPACK: "An array of [observation, copy]. `copy` numbers equal readings from 0. "
        "`birdhouse import` also sends a map of packed blocks."
    },
    "POST /imports/size": {MSGPACK: "The same as for /imports."},
    "POST /imports/conflicts": {MSGPACK: "The same as for /imports."},
    "PUT /imports/{id_}": {JSON: ImportDescription},
    "POST /imports/{id_}/readings": {MSGPACK: "The same as for /imports."},
    "POST /imports/{id_}/replacements": {MSGPACK: "The same as for /imports."},
    "POST /retention/limits": {JSON: Confirmation},
    "POST /deletions/preview": {JSON: Selection},
    "POST /deletions": {JSON: PreviewPart},
    "POST /deletions/complete": {JSON: Completion},
    "POST /faults": {JSON: FaultRequest},
    "PUT /speed": {JSON: answers.Speed},
    "POST /jobs": {JSON: JobRequest},
}
_ANSWERS: dict[str, Content] = {
    "POST /observations": {JSON: answers.Outcomes},
    "POST /topics/{topic}": {JSON: answers.Outcomes},
    "POST /devices/{device}/offers": {JSON: Receipts},
    "POST /devices/{device}/offers/search": {JSON: SearchProgress},
    "POST /imports": {JSON: ImportCounts},
    "POST /imports/size": {JSON: dict[str, int]},
    "POST /imports/conflicts": {JSON: Conflicts},
    "GET /imports": {JSON: list[ImportEntry]},
    "PUT /imports/{id_}": {JSON: Begun},
    "POST /imports/{id_}/readings": {JSON: ImportCounts},
    "POST /imports/{id_}/replacements": {JSON: ImportCounts},
    "POST /imports/{id_}/complete": {JSON: State},
    "DELETE /imports/{id_}": {JSON: UndoProgress},
    "GET /retention": {JSON: list[Budget]},
    "GET /retention/limits": {JSON: LimitsState},
    "POST /retention/limits": {JSON: LimitsState},
    "POST /refresh": {JSON: None},
    "GET /series": {JSON: SeriesList},
    "GET /devices": {JSON: list[answers.Device]},
    "GET /devices/{device}": {JSON: answers.Device},
    "GET /devices/{device}/{kind}/latest": {JSON: answers.StoredObservation},
    "GET /devices/{device}/{kind}/latest.jpg": _JPEG,
    "GET /devices/{device}/{kind}/observations": {JSON: answers.ObservationPage, **_ROWS},
    "GET /devices/{device}/{kind}/chart": {JSON: answers.Chart},
    "GET /objects/{key}": {JSON: answers.StoredObservation, **_JPEG},
    "GET /devices/{device}/pictures": {JSON: answers.PicturePage},
    "GET /thumbnails/{key}": {**_JPEG, "image/svg+xml": "A placeholder."},
    "GET /device-tokens": {JSON: dict[str, TokenState]},
    "POST /device-tokens/{device}": {JSON: IssuedToken},
    "DELETE /device-tokens/{device}": {JSON: dict[str, TokenState]},
    "POST /deletions/preview": {JSON: PreviewPage},
    "POST /deletions": {JSON: DeletionProgress},
    "POST /deletions/complete": {JSON: Completion},
    "GET /routes": {JSON: list[RouteState]},
    "GET /destinations": {JSON: list[DestinationState]},
    "GET /dead-letters": {JSON: list[DeadLetter]},
    "GET /dead-letters/stored": {JSON: answers.DeadLetterPage},
    "GET /ignored-topics": {JSON: list[IgnoredTopic]},
    "GET /storage": {JSON: list[answers.StorageGroup]},
    "GET /network": {JSON: answers.NetworkState},
    "POST /faults": {JSON: answers.InjectedFault},
    "DELETE /faults": {JSON: answers.InjectedFault},
    "GET /faults/spec": {"application/toml": "A spec."},
    "PUT /speed": {JSON: Pace},
    "GET /state": {JSON: answers.DashboardState},
    "GET /events": {"text/event-stream": "Events named `state`, whose data is a DashboardState."},
    "POST /jobs": {JSON: JobState},
    "GET /jobs": {JSON: answers.JobList},
    "GET /jobs/{id_}": {JSON: JobState},
    "DELETE /jobs/{id_}": {JSON: JobState},
    "GET /jobs/{id_}/result": {JSON: answers.JobResult, **_ROWS, **_ENCODED_ROWS},
    "GET /jobs/{id_}/parts/{part}": _ENCODED_ROWS,
    "GET /splits": {JSON: list[SplitPlan]},
    "GET /access": {JSON: answers.ClientRole},
    "GET /healthz": {JSON: answers.Health},
    "GET /readyz": {JSON: answers.Health},
    "GET /metrics": {"text/plain": "The Prometheus text format 0.0.4."},
}
"""The successful answer of every operation, by its path without `/api/v1`."""
_WITH_ETAG = (
    "GET /devices/{device}/{kind}/latest.jpg",
    "GET /objects/{key}",
    "GET /thumbnails/{key}",
    "GET /jobs/{id_}/result",
)


def add_openapi_schemas(app: FastAPI) -> None:
    """Complete the application's OpenAPI document when it is first requested."""
    generated = app.openapi
    app.openapi = cache(lambda: _completed(generated()))  # type: ignore[method-assign] # FastAPI's way


def _completed(document: dict[str, Any]) -> dict[str, Any]:
    components: dict[str, Any] = {}

    def schema(type_: Any) -> dict[str, Any]:
        if isinstance(type_, str):
            return {"description": type_}
        (reference,), named = msgspec.json.schema_components(
            [type_], ref_template="#/components/schemas/{name}"
        )
        components.update(named)
        return reference

    def content(types: Content) -> dict[str, Any]:
        return {media_type: {"schema": schema(type_)} for media_type, type_ in types.items()}

    failure = {"description": "The request failed.", "content": content({JSON: answers.Error})}
    busy = {
        "description": "Not all observations were accepted. Try again later.",
        "headers": {"Retry-After": {"description": "In seconds.", "schema": {"type": "integer"}}},
        "content": {JSON: {"schema": {"anyOf": [schema(answers.Outcomes), schema(answers.Error)]}}},
    }
    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            name = f"{method.upper()} {path.removeprefix('/api/v1')}"
            responses = operation["responses"]
            success_status = min(responses)  # 200 or 201
            responses[success_status]["content"] = content(_ANSWERS[name])
            responses.pop("422", None)  # FastAPI's own error form, which we never send
            responses["default"] = failure
            if name in _BODIES:
                operation["requestBody"] = {"required": True, "content": content(_BODIES[name])}
            if name in _WITH_ETAG:
                responses["304"] = {"description": "The ETag in If-None-Match is current."}
            if _ANSWERS[name].get(JSON) is answers.Outcomes:
                responses.update({"429": busy, "503": busy})
    # Its default is minus infinity, which JSON cannot hold and answers show as null.
    components["JobState"]["properties"]["watermark_s"] = {"type": ["number", "null"]}
    components["ImportedTable"] = {"type": "object", "description": "Internal; for SQL's `source`."}
    components["FaultRequest"]["properties"]["kind"]["enum"] = list(KINDS)
    token = {
        "type": "http",
        "scheme": "bearer",
        "description": "Required, except from the owner of a live network.",
    }
    password = {"type": "http", "scheme": "basic", "description": "The token, with any user name."}
    for route in POSTS_READINGS:
        path = route.removeprefix("POST ").replace(":path", "")
        if path in document["paths"]:
            document["paths"][path]["post"]["security"] = [{}, {"token": []}, {"password": []}]
    return document | {
        "components": {"schemas": components, "securitySchemes": {"token": token, "password": password}},
        # The empty requirement makes the token optional.
        "security": [{}, {"token": []}],
    }
