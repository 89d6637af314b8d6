"""The observation, and the two local messages that carry it at each end of the network.

sensors --Observed--> dissemination ... network ... dissemination --Arrived--> sink or gateway
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator
from hashlib import blake2b

import msgspec

from underlay.messages import Message

PAYLOAD_BYTES_MAX = 3_000_000
"""The largest payload of a sensor. As base64 in JSON, it still fits into a broker's 4 MiB."""
ENCODED_BYTES_MAX = PAYLOAD_BYTES_MAX + 256
"""Leaves room for the other fields of a valid observation."""
DEAD_LETTERS = "_letters"
"""The device under which a gateway stores dead letters. No valid observation has this name."""
NO_MSGPACK = b"\xc1"
"""No msgpack value begins with this byte, so a made-up payload is never taken for a reading."""
_SENML_UNITS = {"Cel": "°C", "%RH": "%"}


class ObservationId(msgspec.Struct, frozen=True, array_like=True, order=True):
    """Device and number of an observation. A device that reboots may use a number again.

    >>> str(ObservationId("cam3", 17))
    'cam3:17'
    """

    device: str
    sequence: int
    """Position in the device's schedule. Samples missed while the device was down leave gaps."""

    def __str__(self) -> str:
        return f"{self.device}:{self.sequence}"

    @classmethod
    def parse(cls, text: str) -> ObservationId:
        """Parse `device:sequence`. Raises ValueError."""
        device, _, sequence = text.rpartition(":")
        if not device:
            raise ValueError(f"invalid observation id {text!r}: expected device:sequence")
        return cls(device, int(sequence))


class Observation(msgspec.Struct, frozen=True, array_like=True):
    """One sensor reading, encoded as a msgpack array in every dissemination."""

    id: ObservationId
    kind: str
    """What was observed, such as `temperature`, `photograph` or `co2`."""
    t_event: float
    """Data-set time in Unix seconds, scaled by `replay_speed`. Jobs use it for windows."""
    t_gen: float
    """The device's clock at the time of the reading, in seconds."""
    payload: bytes
    """A small msgpack struct or a JPEG, depending on the kind."""

    @property
    def value(self) -> float | None:
        """The number in the payload, whatever its form. None for a picture, a motion or `payload_bytes`."""
        return value_and_unit(self.payload)[0]

    @property
    def unit(self) -> str:
        """The unit of `value`, such as `°C` or `cm`. Empty if the payload states none."""
        return value_and_unit(self.payload)[1]

    def encode(self) -> bytes:
        return _encoder.encode(self)

    @staticmethod
    def decode(data: bytes) -> Observation:
        """Parse an encoded observation. Raises msgspec.DecodeError for invalid data."""
        try:
            return _decoder.decode(data)
        except (UnicodeDecodeError, RecursionError) as error:  # msgspec does not wrap these
            raise msgspec.DecodeError(str(error)) from error

    def key(self) -> bytes:
        """The storage key `obs:{device}:kind:t_event:seq`, hash-tagged by device and ordered by time."""
        prefix = series_prefix(self.id.device, self.kind)
        return b"%b%017.3f:%010d" % (prefix, self.t_event, self.id.sequence)

    def fingerprint(self) -> bytes:
        """A hash of key and payload, which is part of stored keys, manifests and traces.

        `t_gen` is left out, because a gateway fills it in anew for each retry that lacks it. A key has the
        time only to the millisecond, so it takes `exact_fingerprint` to recognise a retry.
        """
        hashed = blake2b(self.key(), digest_size=12)
        hashed.update(self.payload)
        return hashed.digest()

    def exact_fingerprint(self) -> bytes:
        """A hash of key, payload and the exact `t_event`: equal only for retries."""
        return exact_fingerprint(self.fingerprint(), self.t_event)

    def alternate_key(self) -> bytes:
        """The storage key to use if `key()` holds a different payload. Sorts directly after `key()`."""
        return alternate_key(self.key(), self.fingerprint())


def value_and_unit(payload: bytes) -> tuple[float | None, str]:
    """The number in a payload and its unit, in each form that sensors and gateways write.

    >>> forms = 12.5, {"value": 612.5, "unit": "ppm"}, {"h": 390, "u": "Cel"}, {"percent": 40}, [1, 2]
    >>> [value_and_unit(msgspec.msgpack.encode(form)) for form in forms]
    [(12.5, ''), (612.5, 'ppm'), (3.9, '°C'), (40.0, '%'), (None, '')]
    """
    if payload.startswith(NO_MSGPACK):
        return None, ""
    try:
        content = msgspec.msgpack.decode(payload)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        return None, ""
    match content:
        case float() | int():
            return float(content), ""
        case {"value": float() | int() as value}:
            return float(value), str(content.get("unit", ""))
        case {"h": int(hundredths), "u": str(unit)}:
            return hundredths / 100, _SENML_UNITS.get(unit, unit)
        case {"celsius": float() | int() as value}:
            return float(value), "°C"
        case {"percent": float() | int() as value}:
            return float(value), "%"
    return None, ""


def series_prefix(device: str, kind: str) -> bytes:
    """The start of all keys of a device and kind. Readers of `obs:*` do not see dead letters."""
    space = "dead" if device == DEAD_LETTERS else "obs"
    return f"{space}:{{{device}}}:{kind}:".encode()


def alternate_key(key: bytes, fingerprint: bytes) -> bytes:
    """`Observation.alternate_key`, for a caller that does not have the payload."""
    return key + b":" + fingerprint.hex().encode()


def exact_fingerprint(fingerprint: bytes, t_event: float) -> bytes:
    """`Observation.exact_fingerprint`, for a caller that does not have the payload."""
    return blake2b(fingerprint + struct.pack(">d", t_event), digest_size=12).digest()


def alternate_keys(key: bytes, fingerprint: bytes, t_event: float) -> list[bytes]:
    """The keys to try, in order, if an observation's usual key holds another one.

    Equal payloads within one millisecond compete for the first. The second is the observation's alone.
    """
    return [alternate_key(key, fingerprint), alternate_key(key, exact_fingerprint(fingerprint, t_event))]


_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(Observation)


class Observed(Message, frozen=True, array_like=True, tag=1):
    """A new reading, sent by the sensors to the dissemination node on the same device."""

    transport = "local"
    carries_payload = True
    observation: Observation

    @property
    def receipt(self) -> str:
        """The `id` of the `Kept` or `Busy` with which a sink answers this message."""
        return str(self.observation.id)


class Arrived(Observed, frozen=True, array_like=True, tag=6):
    """An observation to store, sent by a dissemination node to the sink or gateway on the same device.

    The reply is `Kept` or `Busy` (`edge.sink`). This is a subclass, so a node that handles `Observed` can
    also act as a sink.
    """

    may_drop_surplus: bool = False
    """Lets the gateway drop what exceeds a device's share, because `Busy` would block other devices too."""
    alias: str = ""
    """Replaces the id in the reply. It distinguishes different readings with the same id."""

    @property
    def receipt(self) -> str:
        return self.alias or str(self.observation.id)

    @staticmethod
    def of(message: Observed) -> Arrived:
        """Convert a plain `Observed`, which sinks also accept, to an `Arrived` with the defaults."""
        if isinstance(message, Arrived):
            return message
        return Arrived(message.observation)


def observations_in(value: object) -> Iterator[Observation]:
    """Yield the observations in a message, at any depth."""
    if isinstance(value, Observation):
        yield value
        return
    parts: Iterable[object] = ()
    if isinstance(value, msgspec.Struct):
        parts = msgspec.structs.astuple(value)
    elif isinstance(value, dict):
        parts = value.values()
    elif isinstance(value, list | tuple | set | frozenset):
        parts = value
    elif hasattr(value, "__dataclass_fields__"):
        parts = [getattr(value, name) for name in value.__dataclass_fields__]
    for part in parts:
        yield from observations_in(part)
