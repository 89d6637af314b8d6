"""The rules of `docs/data/retention.md`, applied to a dictionary."""

from math import inf

from edge.observation import DEAD_LETTERS, Observation, ObservationId
from gateway.storage.large_observations import CHUNK_BYTES, WHOLE_BYTES_MAX, Manifest
from gateway.storage.retention.limits import KindLimits

DAY_S = 86_400


def observed(t_event, device="cam1", kind="temperature", size_bytes=40):
    return Observation(ObservationId(device, int(t_event)), kind, float(t_event), 0.5, b"x" * size_bytes)


def items_of(*observations):
    """The keys and values that hold these observations."""
    items = {}
    for observation in observations:
        items[observation.key()] = observation.encode()
        if len(observation.encode()) > WHOLE_BYTES_MAX:
            manifest = Manifest.of(observation)
            items[observation.key()] = manifest.encode()
            for number, key in enumerate(manifest.chunk_keys()):
                items[key] = observation.payload[number * CHUNK_BYTES : (number + 1) * CHUNK_BYTES]
    return items


def size(observations):
    return sum(len(key) + len(value) for key, value in items_of(*observations).items())


def swept(stored_s, retention, now_s):
    """What remains of observations, given with their times of storing."""
    left = []
    for observation, since_s in stored_s.items():
        days = retention.kinds.get(observation.kind, KindLimits()).keep_days or retention.keep_days or inf
        if now_s < since_s + days * DAY_S:
            left.append(observation)
    letters = {one for one in left if one.id.device == DEAD_LETTERS}
    readings = set(left) - letters
    for kind, limits in retention.kinds.items():
        of_kind = {one for one in readings if one.kind == kind}
        readings -= of_kind - _newest(of_kind, limits.keep_bytes or inf)
    readings = _newest(readings, retention.keep_bytes or inf)
    general = retention.keep_bytes or inf
    own = retention.kinds.get("dead-letter", KindLimits()).keep_bytes
    kept = readings | _newest(letters, own or max(general - size(readings), general / 10))
    return {one: since_s for one, since_s in stored_s.items() if one in kept}


def _newest(observations, room_bytes):
    kept = set()
    for observation in sorted(observations, key=lambda one: (one.t_event, one.key()), reverse=True):
        room_bytes -= size([observation])
        if room_bytes >= 0:
            kept.add(observation)
    return kept
