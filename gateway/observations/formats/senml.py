"""Reads SenML packs in JSON and CBOR (RFC 8428)."""

from __future__ import annotations

import re
from base64 import b64decode, urlsafe_b64encode
from decimal import Decimal
from math import nan
from typing import Annotated, Any

import cbor2
import msgspec

from gateway.observations.formats.credentials import is_credential_name, masked_text, masked_value
from gateway.observations.formats.documents import check_fields, check_length, converted
from gateway.observations.formats.malformed import Malformed
from gateway.observations.formats.reading import Reading
from gateway.observations.formats.values import has_failed
from gateway.tables.parsing.cells import GAP_FIELDS

CBOR_BYTES_MAX = 64 * 1024
"""CBOR has numbers of any length, and converting them takes quadratic time."""
CBOR_GROWTH_MAX = 32
"""Bytes of JSON per byte of CBOR. Only references to shared values exceed this, and they have no bound."""
INVALID_CBOR = (cbor2.CBORError, ValueError, TypeError, ArithmeticError, RecursionError)
_VERSIONS = (*range(1, 11), 26)
"""Version 26 only adds units (RFC 9100)."""
ABSOLUTE_S_MIN = 2**28
"""Smaller times are relative to now (section 4.5.3)."""
_JSON_LABELS = ("bs", "bv", "bu", "bt", "bn", "bver", "n", "u", "v", "vs", "vb", "s", "t", "ut", "vd")
_CBOR_LABELS = dict(enumerate(_JSON_LABELS, start=-6))
"""The JSON label for each of the integers that CBOR uses instead."""
_BASE_FIELDS = ("bn", "bt", "bu", "bv", "bs")
_KIND_OF_UNIT = {"Cel": "temperature", "K": "temperature", "%RH": "humidity", "%EL": "battery", "/": "ratio"}
_DEVICE_URN = re.compile(r"(urn:(?:dev:\w+|uuid|imei):[^:/_;]+)[:/_;]?(.*)", re.DOTALL)
_ADDRESS = re.compile(r"(?:[\da-f]{1,4}:){5,7}[\da-f]{1,4}|[\da-f:]*::[\da-f:]*[\da-f]", re.IGNORECASE)
"""A MAC or IPv6 address, whose colons separate no kind."""
_LAST_SEGMENT = re.compile(r"(.+)[:/](.*)", re.DOTALL)

_Name = Annotated[str, msgspec.Meta(max_length=256)]


class SenmlRecord(msgspec.Struct, frozen=True):
    """A SenML record (RFC 8428). A base field, which starts with `b`, also applies to later records."""

    # n: name, u: unit, t: time, s: sum, ver: version. The value is v (a number), vs (a string),
    # vb (a boolean) or vd (data).
    bn: _Name = ""
    bt: float = 0.0
    bu: _Name = ""
    bv: int | float = 0
    bs: int | float = 0
    bver: int = 10
    n: _Name = ""
    u: _Name = ""
    v: int | float | None = None
    vs: str | None = None
    vb: bool | None = None
    vd: str | None = None
    vlo: str | None = None
    """A link to an object, which LwM2M adds."""
    s: int | float | None = None
    t: float = 0.0


def parse_cbor(body: bytes) -> list[dict[str, Any]]:
    """Convert a pack from CBOR to its JSON form. Raises Malformed."""
    if len(body) > CBOR_BYTES_MAX:
        raise Malformed(f"the CBOR pack has {len(body)} bytes and the limit is {CBOR_BYTES_MAX}")
    try:
        records = converted(cbor2.loads(body), list[dict[int | str, Any]])
        check_fields(records)
        sizes = (
            len(value) for record in records for value in record.values() if isinstance(value, str | bytes)
        )
        if sum(sizes) > CBOR_GROWTH_MAX * len(body):
            raise Malformed("cannot read this CBOR: it has too many shared values")
        return [_json_record(record) for record in records]
    except Malformed:
        raise
    except INVALID_CBOR as error:
        raise Malformed(f"invalid CBOR: {error}") from error


def read_pack(pack: Any, unix_now: float, device: str = "", kind: str = "") -> list[Reading]:
    """Resolve a parsed pack (section 4.6). `device` and `kind` complete its names. Raises Malformed."""
    records = converted(pack, list[dict[Any, Any]])
    check_length(len(records))
    base: dict[str, Any] = {}
    readings: list[Reading] = []
    for n, fields in enumerate(records):
        named = {label: value for label, value in fields.items() if isinstance(label, str)}
        base |= {label: named[label] for label in _BASE_FIELDS if label in named}
        try:
            record = _record(base | named)
            # A record with only base fields has no reading. An empty record may inherit one.
            non_base_labels = named.keys() - {*_BASE_FIELDS, "bver"}
            if non_base_labels or not named:
                readings += _readings(
                    _with_defaults(record, base, has_v="v" in named), unix_now, device, kind
                )
        except Malformed as error:
            raise Malformed(error.problem, f"[{n}]{error.where}") from error
        except OverflowError as error:
            raise Malformed("the value is too large", f"[{n}]") from error
    return readings


def _record(fields: dict[str, Any]) -> SenmlRecord:
    for label in fields:
        if label.endswith("_"):
            raise Malformed(f"the mandatory SenML extension {label[:40]!r} is not supported")
    record: SenmlRecord = converted(fields, SenmlRecord)
    if record.bver not in _VERSIONS:
        raise Malformed("this SenML version is not supported: use 10", ".bver")
    return record


def _with_defaults(record: SenmlRecord, base: dict[str, Any], *, has_v: bool) -> SenmlRecord:
    """Fill in what a record leaves out.

    With a base value or a base sum, a missing value or sum is zero (section 4.5.4). But a `v` that is
    null is a failed reading.
    """
    others = (record.v, record.vs, record.vb, record.vd, record.vlo, record.s)
    if (has_v or "bv" in base) and all(value is None for value in others):
        record = msgspec.structs.replace(record, v=nan if has_v else 0)
    if "bs" in base and record.s is None:
        return msgspec.structs.replace(record, s=0)
    return record


def _readings(record: SenmlRecord, unix_now: float, device: str, kind: str) -> list[Reading]:
    number = None if record.v is None else _or_gap(record.bv + record.v)
    possible_values = (number, record.vs, record.vb, record.vlo, _data(record.vd))
    values = [value for value in possible_values if value is not None]
    is_empty = not values and record.s is None
    if len(values) > 1 or is_empty:
        raise Malformed("a SenML record needs one of v, vs, vb and vd, or a sum s")
    unit = record.u or record.bu
    if unit == "%":  # in SenML, % is a ratio and not a percentage (section 12.1)
        unit = "/"
    device, named_kind = _split_name(record, device)
    if not device:
        raise Malformed('a SenML record needs a name, such as "shed/temperature"', ".n")
    is_wanted = named_kind == kind  # like a field that is named like the kind
    if not is_wanted and is_credential_name(named_kind or kind):
        values = [masked_value(value) for value in values]
    values = [masked_text(value) if isinstance(value, str) else value for value in values]
    kind = named_kind or _KIND_OF_UNIT.get(unit, unit) or kind or "value"
    time_s = record.bt + record.t
    if time_s >= ABSOLUTE_S_MIN:
        unix_s = time_s
    elif time_s:
        unix_s = unix_now + time_s
    else:
        unix_s = None
    readings = [Reading(device, kind, value, unit, unix_s) for value in values]
    if record.s is not None:
        readings.append(Reading(device, f"{kind}.sum", _or_gap(record.bs + record.s), unix_s=unix_s))
    return readings


def _or_gap(number: float) -> Any:
    return GAP_FIELDS if has_failed(number) else number


def _split_name(record: SenmlRecord, device: str) -> tuple[str, str]:
    """The device and kind in a record's name. `device` applies if the name includes none."""
    name = record.bn + record.n
    if device and name.startswith("/"):  # a path on the device, as in LwM2M
        return device, name.strip("/")
    if _ADDRESS.fullmatch(record.bn):
        return record.bn, record.n.lstrip(":/")
    if _ADDRESS.fullmatch(name):
        return name, ""
    parts = _DEVICE_URN.fullmatch(name) or _LAST_SEGMENT.fullmatch(name)
    if parts:
        named_device, kind = parts.groups()
        return named_device.strip("/"), kind
    if record.bn and record.n:
        return record.bn.rstrip("._-"), record.n
    if device:
        return device, name
    return name, ""


def _data(text: str | None) -> bytes | None:
    if text is None:
        return None
    # SenML uses the URL-safe alphabet, and does not pad to a multiple of four characters.
    padding = "=" * (-len(text) % 4)
    try:
        return b64decode(text + padding, altchars=b"-_", validate=True)
    except ValueError as error:
        raise Malformed(f"data must be base64: {error}", ".vd") from error


def _json_record(record: dict[Any, Any]) -> dict[str, Any]:
    return {_CBOR_LABELS.get(label, label): _json_value(value) for label, value in record.items()}


def _json_value(value: Any) -> Any:
    if isinstance(value, bytes):
        return urlsafe_b64encode(value).decode()
    return float(value) if isinstance(value, Decimal) else value
