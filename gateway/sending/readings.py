"""Sends readings from a stream of JSON lines. A thread dates and queues them, also during an outage.

The publisher's own durable queue does not fit here: it is held in memory too, and discards when it is full.
"""

from __future__ import annotations

import sqlite3
import time
from concurrent.futures import Future
from functools import partial
from pathlib import Path
from threading import Lock, Thread
from typing import Any, BinaryIO

from edge.observation import Observation
from gateway.observations.formats.documents import from_documents, parse_json
from gateway.observations.formats.malformed import Malformed
from gateway.observations.validation import UNNUMBERED, Limits, validation_error
from gateway.sending.uplink import Tally, Uplink
from gateway.storage.receipts import OFFERS_MAX, Offer
from underlay.errors import InputError
from underlay.support.files import create_folder, writing
from underlay.wording import counted

READINGS_MAX = 1_000_000
LINE_BYTES_MAX = 16 * 1024
_POLL_S = 0.2
_LINE_GAP_S = 0.001
"""The store takes equal readings within one millisecond for a retry, so lines are read this far apart."""
_FORM = 'a line looks like {"kind": "door", "payload": {"value": "open"}}, and may have a "t_event"'


class ReadingQueue:
    """A durable queue in SQLite, for the threads of one process. Raises InputError."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self._lock = Lock()
        with writing(file, hint="choose another --queue"):
            create_folder(file.parent, mode=0o700)
            file.open("ab").close()
        self._database = sqlite3.connect(file, timeout=0, isolation_level=None, check_same_thread=False)
        try:
            self._prepare()
        except InputError:
            self.close()
            raise

    def _prepare(self) -> None:
        for setting in ("locking_mode = EXCLUSIVE", "journal_mode = WAL", "synchronous = FULL"):
            self._execute(f"PRAGMA {setting}")
        self._execute("CREATE TABLE IF NOT EXISTS readings (number INTEGER PRIMARY KEY, observation BLOB)")

    def __len__(self) -> int:
        # The numbers have no gaps, and counting would read the whole table.
        query = "SELECT (SELECT max(number) FROM readings) - (SELECT min(number) FROM readings) + 1"
        return self._execute(query)[0][0] or 0

    def append(self, reading: Observation) -> None:
        self._execute("INSERT INTO readings (observation) VALUES (?)", reading.encode())

    def oldest(self, count: int) -> list[Observation]:
        rows = self._execute("SELECT observation FROM readings ORDER BY number LIMIT ?", count)
        return [Observation.decode(data) for (data,) in rows]

    def remove_oldest(self, count: int) -> None:
        self._execute("DELETE FROM readings WHERE number < (SELECT min(number) FROM readings) + ?", count)

    def close(self) -> None:
        with self._lock:
            self._database.close()

    def _execute(self, statement: str, *parameters: object) -> list[Any]:
        try:
            with self._lock:
                return self._database.execute(statement, parameters).fetchall()
        except sqlite3.Error as error:
            hint = "each running command needs its own --queue, on a disk with free space"
            raise InputError(f"cannot be used as the queue: {error}", file=self._file, hint=hint) from error


def send_readings(lines: BinaryIO, queue: ReadingQueue, uplink: Uplink, tally: Tally) -> None:
    """Return when the input has ended and the queue is empty."""
    for reading in queue.oldest(1):
        if reading.id.device != uplink.device:
            raise InputError(f"holds readings of {reading.id.device}", key="--queue")
    ended = Future[None]()

    def read() -> None:
        try:
            _enqueue(lines, queue, uplink.device, tally)
        except Exception as error:
            ended.set_exception(error)
        else:
            ended.set_result(None)

    def send_oldest() -> None:
        if ended.done():
            ended.result()  # A full disk must be reported during an outage too.
        _send_oldest(queue, uplink, tally)

    # An executor's thread would prevent the exit while it waits for input.
    Thread(target=read, daemon=True).start()
    uplink.persist(send_oldest)  # Reports a wrong token before the first reading comes.
    while not ended.done() or len(queue):
        if len(queue):
            uplink.persist(send_oldest)
        else:
            uplink.idle(_POLL_S)
    ended.result()
    if tally.unverified:
        missing = counted(tally.unverified, "reading")
        tally.notes.append(f"{missing} did not reach the store; see the service's routes")


def _enqueue(lines: BinaryIO, queue: ReadingQueue, device: str, tally: Tally) -> None:
    read_line = partial(lines.readline, LINE_BYTES_MAX + 1)
    for number, line in enumerate(iter(read_line, b""), start=1):
        if line.isspace():
            continue
        try:
            reading = _parse(line, device)
        except Malformed as error:
            tally.refuse(f"line {number}", f"{error} ({_FORM})")
            while line and not line.endswith(b"\n"):  # the rest of a line that is too long
                line = read_line()
            continue
        queue.append(reading)
        time.sleep(_LINE_GAP_S)
        if len(queue) >= READINGS_MAX:
            tally.log(f"the queue is full with {READINGS_MAX:,} readings; the input waits")
            while len(queue) > 0.99 * READINGS_MAX:
                time.sleep(_POLL_S)


def _parse(line: bytes, device: str) -> Observation:
    """Decode and validate a line as the gateway would, which acknowledges a dead letter like a reading."""
    if len(line) > LINE_BYTES_MAX:
        raise Malformed(f"is longer than {LINE_BYTES_MAX} bytes")
    now = time.time()
    document: dict[str, Any] = {"sequence": UNNUMBERED} | parse_json(line, dict[str, Any])
    if isinstance(document.get("payload"), str):  # The gateway would decode a word such as "open" as base64.
        raise Malformed("the payload must not be a bare string")
    (reading,) = from_documents(document, {"device": device}, now, now)
    if reading.id.device != device:
        raise Malformed(f"names another device than {device}")
    problem = validation_error(reading, len(reading.encode()), reading.t_gen, Limits())
    if problem:
        raise Malformed(problem)
    return reading


def _send_oldest(queue: ReadingQueue, uplink: Uplink, tally: Tally) -> None:
    readings = queue.oldest(OFFERS_MAX)
    problems: dict[Observation, str] = {}
    # The service disconnects for a reading above its limits, so only a new connection needs an offer.
    if not uplink.is_connected:
        offers = [Offer(reading.kind, reading.t_event, len(reading.payload)) for reading in readings]
        for reading, receipt in zip(readings, uplink.offer(offers), strict=True):
            if receipt.problem:
                problems[reading] = receipt.problem
    published = [reading for reading in readings if reading not in problems]
    uplink.publish(published)
    # An acknowledgement means that the store has a reading, unless a route has taken it elsewhere.
    held_count = _count_held(published, uplink) if uplink.diverts and published else len(published)
    tally.stored += held_count
    tally.unverified += len(published) - held_count
    for reading in readings:
        if reading in problems:
            tally.refuse(f"{reading.kind} at {reading.t_event:.3f}", problems[reading])
    queue.remove_oldest(len(readings))
    tally.show(len(queue))


def _count_held(readings: list[Observation], uplink: Uplink) -> int:
    offers = [
        Offer(reading.kind, reading.t_event, len(reading.payload), fingerprint=reading.fingerprint().hex())
        for reading in readings
    ]
    return sum(receipt.held is True for receipt in uplink.offer(offers))
