"""The result of `birdhouse.lifetime`: its record, with a notebook view."""

from __future__ import annotations

from pathlib import Path

import msgspec

from topologies.notebook_view import Displayed, View, location_note
from topologies.studies.lifetime import table, wording
from topologies.studies.lifetime.records import StudyRecord
from underlay.diagnostics import grouped
from underlay.errors import InputError


class LifetimeStudy(Displayed, StudyRecord, frozen=True, kw_only=True):
    """A colony over years. `folder` has `lifetime.json`, `spec.toml` and the report."""

    @staticmethod
    def read(folder: Path) -> LifetimeStudy:
        """Read a study from its folder. Raises InputError."""
        path = folder / "lifetime.json"
        try:
            data = path.read_bytes()
            # The hook replaces the stored path with the folder in which the study is now.
            study = msgspec.json.decode(data, type=LifetimeStudy, dec_hook=lambda *_: folder)
        except (OSError, ValueError, msgspec.DecodeError) as error:
            raise InputError(f"cannot be read: {error}", file=path) from error
        if "diagnostics" in msgspec.json.decode(data):  # Earlier releases did not store them.
            return study
        return msgspec.structs.replace(study, diagnostics=grouped(wording.poor_predictions(study.outlooks)))

    def json(self) -> bytes:
        return msgspec.json.format(msgspec.json.encode(self, enc_hook=str)) + b"\n"

    def _view(self) -> View:
        title = f"{self.title or self.name} · lifetime, MODELLED"
        notes = [wording.INTERVALS_NOTE, location_note(self.folder)]
        view = View(title, wording.answer(self), notes=notes, diagnostics=self.diagnostics)
        return view.with_table(table.short_rows(self.outlooks))
