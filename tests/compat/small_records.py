"""Records the stored values that a healthy service seldom writes, so that its archives may lack them."""

import json
from types import SimpleNamespace

import msgspec

from gateway.observations.readings import GAP_PAYLOAD
from gateway.storage.retention import limit_record
from gateway.storage.retention.limits import Retention
from kv.integrity import dispute, provenance, quarantine, start_report
from kv.integrity.tenure import Tenure

FILE = "small_records.json"
UNIX_S = 1_714_521_600.5
GENERATION, VIEW = 3, 7
MARK = quarantine.Mark(position=12, unix_s=UNIX_S, members=("a/kv", "b/kv", "c/kv"))
BASELINE = start_report.Baseline(VIEW, "b/kv", start_report.Fingerprint(position=12, method=1, digest="ab12"))
LIMITS = limit_record.LimitRecord(Retention(keep_days=30, keep_bytes=10_000_000), unknown_before_s=UNIX_S)


def context_of(values: dict[bytes, bytes]) -> SimpleNamespace:
    """A context whose store is `values`."""
    return SimpleNamespace(store=SimpleNamespace(get=values.get, put=values.__setitem__))


def small_records() -> str:
    """The text of `FILE`: each record's bytes in hexadecimal, by its key."""
    values = {b"gap": GAP_PAYLOAD, limit_record.KEY: msgspec.json.encode(LIMITS)}
    ctx = context_of(values)
    quarantine.write_mark(ctx, MARK)
    provenance.confirm(ctx, GENERATION)
    dispute.begin(ctx, UNIX_S)
    start_report.write_baseline(ctx, BASELINE)
    member = SimpleNamespace(view=SimpleNamespace(number=VIEW), is_member=True)
    Tenure(ctx, member).update(ctx)
    return json.dumps({key.decode(): value.hex() for key, value in values.items()}, indent=2) + "\n"
