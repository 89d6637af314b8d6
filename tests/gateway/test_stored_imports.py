"""What an import has stored stays readable. The catalogue would skip an entry that it cannot decode.

Never record these bytes again. If a test fails, keep the old field or migrate it.
"""

from pathlib import Path

import msgspec

from edge.observation import Observation, ObservationId
from gateway.storage.import_records import catalogue
from gateway.storage.large_observations import Manifest
from gateway.storage.retention.claims import UNMARKED, ClaimKey, ImportClaim, end_key, mark_of
from gateway.tables.schema import read_schema
from tests.gateway.scripted_tier import ScriptedTier

STORED = Path(__file__).with_name("stored_import")
STATUS = bytes.fromhex(
    "84a66e756d62657201a9737461727465645f73cb404e000000000000a57374617465a7756e646f696e67a8706f736974696f6e92a161c4016b"
)
CLAIM_KEY = b"provenance:obs:{a}:level:02 0000000000060 120 0123abcd 91b72265b1f5"
CLAIM = bytes.fromhex(
    "789c9b3ae9ec9b90b32f7226b1ff997484e108b3555adaa473b2e51126ff9b57e72715a71695259664e6e74d9db430917d69"
    "4e6a596ace69073f07061000321ac08c230c6b0b122b73f21353e2932a4b528bcf31300a16ac4ecbcc4b4f2d2a28cacc2b39"
    "c29291589c0100f2852bb6"
)


def field_lines(value, path=""):
    """One line for each value within nested structures."""
    if isinstance(value, msgspec.Struct):
        value = msgspec.structs.asdict(value)
    elif isinstance(value, tuple) and value and isinstance(value[0], msgspec.Struct):
        value = dict(enumerate(value))
    if isinstance(value, dict) and value:
        for name, inner in value.items():
            yield from field_lines(inner, f"{path}.{name}")
    else:
        yield f"{path} = {value!r}"


def test_a_stored_description_keeps_every_field_and_default():
    """Its first table sets the fields. Its second relies on the defaults, which are not stored."""
    tier = ScriptedTier()
    tier.do(b"SET", b"catalogue:{imports}:description:0123abcd", (STORED / "description.bin").read_bytes())
    tier.do(b"SET", b"catalogue:{imports}:status:0123abcd", STATUS)
    (entry,) = tier.result(catalogue.read_catalogue())
    assert (entry.id, entry.started_s, entry.state) == ("0123abcd", 60.0, "undoing")
    expected = (STORED / "fields.txt").read_text(encoding="utf-8").splitlines()
    assert not set(expected) - set(field_lines(entry))
    assert read_schema(entry.sources[0].schema).columns[2].heading == "temperature"


def test_a_stored_claim_keeps_its_meaning():
    assert ClaimKey.parse(CLAIM_KEY) == ClaimKey(
        b"obs:{a}:level:", scale=2, first_s=60, last_s=120, import_id="0123abcd"
    )
    assert end_key(CLAIM_KEY) == b"provenance:end:{a}:0000000000120 91b72265b1f5"
    claim = ImportClaim.decode(CLAIM_KEY, CLAIM)
    observation = Observation(ObservationId("a", 7), "level", 60.5, 61.0, b"")
    assert claim.marks == {
        observation.key(): mark_of(b"value"),
        b"obs:{a}:level:0000000000120.000:0000000003:ff": UNMARKED,
    }
    assert claim.upload == Manifest(observation, payload_bytes=70_000, fingerprint=b"hash")
