"""Sends the JPEGs of a folder. The folder is the queue, and the service has the receipts."""

from __future__ import annotations

import os
import stat
import time
from datetime import tzinfo
from hashlib import blake2b
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from edge.observation import Observation, ObservationId
from gateway.observations.validation import UNNUMBERED
from gateway.sending.jpeg import read_jpeg, taken_s
from gateway.sending.uplink import Tally, Uplink
from gateway.storage.receipts import OFFERS_MAX, Offer
from underlay.errors import InputError

SETTLE_S = 2.0
"""A file is read once it has not changed for this long. Two scans decide that, as clocks may be wrong."""
CONFIRM_S = 5.0
"""Receipts are written at most this often. A picture without one is uploaded again after a failure."""
_SCANS_MAX = 30
"""Without `watch`, a file that changes between all of these scans is refused."""
_PAUSE_PER_SCAN = 10
"""A pause lasts at least as long as this many scans, so that a large folder does not keep a board busy."""


class _File(NamedTuple):
    """One version of a file. The order is that of age."""

    modified_s: float
    path: str
    size_bytes: int
    changed_s: float


class _Picture(NamedTuple):
    offer: Offer
    has_exif_time: bool


class FolderSender:
    """Sends the newest pictures first. With `again`, it also uploads those that were sent before."""

    def __init__(
        self, folder: Path, uplink: Uplink, tally: Tally, *, zone: tzinfo | None, again: bool
    ) -> None:
        if not os.path.isdir(folder):
            raise InputError("is not a folder", file=folder)
        self._folder = folder
        self._uplink = uplink
        self._tally = tally
        self._zone = zone
        self._again = again
        self._unreadable_paths: set[str] = set()
        self._has_noted_zone = False
        self._scan_s = 0.0
        self._unread: list[_File] = []
        self._batch: dict[str, _Picture] = {}
        """The pictures that are being sent, by path. Each stays until it is refused or has its receipt."""

    def send_all(self) -> None:
        """Send the files that are there now."""
        waiting = self._scan()
        if not waiting:
            raise InputError("holds no .jpg or .jpeg files", file=self._folder)
        for _ in range(_SCANS_MAX):
            self._uplink.idle(SETTLE_S)
            paths = {file.path for file in waiting}
            current = {file for file in self._scan() if file.path in paths}
            for path in sorted(paths - {file.path for file in current}):
                self._tally.refuse(path, "was removed before it could be sent")
            self._send(current & waiting)
            waiting = current - waiting
            if not waiting:
                return
        for file in sorted(waiting):
            self._tally.refuse(file.path, "is still being written")

    def watch(self) -> None:
        """Send each file, and each new version of it, until interrupted."""
        self._uplink.persist(lambda: self._uplink.offer([]))
        previous: set[_File] = set()
        handled: set[_File] = set()
        while True:
            current = self._scan()
            settled = current & previous
            if settled - handled:
                self._send(settled - handled)
                self._tally.log(str(self._tally))
            previous, handled = current, settled
            self._uplink.idle(max(SETTLE_S, _PAUSE_PER_SCAN * self._scan_s))

    def _scan(self) -> set[_File]:
        """List the JPEGs, without hidden names such as `._a.jpg`, and links such as `lastsnap.jpg`."""
        started_s = time.process_time()
        files = set()
        for parent, folders, names in os.walk(self._folder, onerror=self._on_unreadable):
            folders[:] = [name for name in folders if not name.startswith(".") and name != "lost+found"]
            for name in names:
                if name.startswith(".") or not name.lower().endswith((".jpg", ".jpeg")):
                    continue
                path = os.path.join(parent, name)
                try:
                    status = os.lstat(path)
                except OSError as error:
                    self._on_unreadable(error)
                    continue
                if stat.S_ISREG(status.st_mode):
                    files.add(_File(status.st_mtime, path, status.st_size, status.st_ctime))
        self._scan_s = time.process_time() - started_s
        return files

    def _on_unreadable(self, error: OSError) -> None:
        if error.filename not in self._unreadable_paths:
            self._unreadable_paths.add(error.filename)
            self._tally.refuse(error.filename, f"cannot be read: {error.strerror}")

    def _send(self, files: set[_File]) -> None:
        self._unread = sorted(files)
        while self._unread:
            while self._unread and len(self._batch) < OFFERS_MAX:
                self._add_to_batch(self._unread.pop())
                self._uplink.idle(0)  # Reading a slow card can outlast the keep-alive.
            self._uplink.persist(self._send_batch)

    def _add_to_batch(self, file: _File) -> None:
        try:
            data = read_jpeg(file.path)
        except ValueError as error:
            self._tally.refuse(file.path, str(error))
            return
        exif_s = taken_s(data, self._zone, file.modified_s)
        offer = Offer("photograph", exif_s or file.modified_s, len(data), _digest(data))
        if any(offer.digest == other.offer.digest for other in self._batch.values()):
            self._tally.known += 1
        else:
            self._batch[file.path] = _Picture(offer, has_exif_time=exif_s is not None)

    def _send_batch(self) -> None:
        published: dict[str, Offer] = {}
        confirmed_s = time.monotonic()
        for path, offer in self._offer_batch().items():
            self._tally.show(len(self._unread) + len(self._batch))
            try:
                self._publish(path, offer)
                published[path] = offer
            except ValueError as error:
                self._tally.refuse(path, str(error))
                del self._batch[path]
            if time.monotonic() - confirmed_s >= CONFIRM_S:
                self._confirm(published)
                published = {}
                confirmed_s = time.monotonic()
        self._confirm(published)
        if self._unread:
            self._tally.show(len(self._unread))

    def _offer_batch(self) -> dict[str, Offer]:
        """Return the pictures to publish, with their final times. The others leave the batch."""
        receipts = self._uplink.offer([picture.offer for picture in self._batch.values()])
        wanted = {}
        for (path, picture), receipt in zip(self._batch.items(), receipts, strict=True):
            if receipt.problem:
                self._tally.refuse(path, receipt.problem)
            elif receipt.sent and not self._again:
                self._tally.known += 1
                if picture.has_exif_time and picture.offer.t_event != receipt.t_event:
                    self._note_other_zone(path)
            elif picture.has_exif_time and not receipt.sent:
                wanted[path] = picture.offer  # The user may have corrected the zone since the first offer.
            else:
                wanted[path] = replace(picture.offer, t_event=receipt.t_event)
        self._batch = {path: self._batch[path] for path in wanted}
        return wanted

    def _note_other_zone(self, path: str) -> None:
        if not self._has_noted_zone:
            self._has_noted_zone = True
            hint = "to correct their times, remove them with `birdhouse delete` and send them again"
            self._tally.log(f"pictures such as {path} were sent before with another time zone; {hint}")

    def _publish(self, path: str, offer: Offer) -> None:
        data = read_jpeg(path)
        if _digest(data) != offer.digest:
            raise ValueError("was overwritten before it could be sent")
        observation_id = ObservationId(self._uplink.device, UNNUMBERED)
        self._uplink.publish([Observation(observation_id, offer.kind, offer.t_event, offer.t_event, data)])

    def _confirm(self, published: dict[str, Offer]) -> None:
        if published:
            self._uplink.offer([replace(offer, sent=True) for offer in published.values()])
        for path in published:
            self._tally.stored += 1
            del self._batch[path]


def _digest(data: bytes) -> str:
    """The hash that names a receipt. It is part of the stored format."""
    return blake2b(data, digest_size=12).hexdigest()
