"""Lets a job read a run's folder, by exporting the run's observations to a temporary file."""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from underlay.errors import InputError
from underlay.kernel.temporary import temporary_folder

_MANIFESTS = ("manifest.json", "*/manifest.json", "*/*/manifest.json", "*/*/*/manifest.json")


@contextmanager
def with_run_exported(names: Sequence[str]) -> Iterator[list[str]]:
    """Yield the inputs, with an export in place of a run's folder. Raises InputError."""
    runs_by_name = {name: _runs_in(name) for name in names}
    runs = [run for found in runs_by_name.values() for run in found]
    if not runs:
        yield list(names)
        return
    if len(runs) > 1:  # Runs generate the same observations, which a job would take for duplicates.
        choices = " or ".join(f"--input {shlex.quote(str(run))}" for run in runs[:3])
        raise InputError(f"the input holds {len(runs)} runs", hint=f"choose one, such as {choices}")
    with temporary_folder("birdhouse-run-") as folder:
        export = Path(folder, "observations.ndjson")
        _export(runs[0], export)
        yield [str(export) if runs_by_name[name] else name for name in names]


def _runs_in(name: str) -> list[Path]:
    if not os.path.isdir(name):
        return []
    for pattern in _MANIFESTS:
        runs = [path.parent for path in Path(name).glob(pattern) if path.with_name("spec.toml").exists()]
        if runs:
            return sorted(runs)
    return []


def _export(run: Path, path: Path) -> None:
    import msgspec

    from gateway.observations.formats.documents import to_document
    from topologies.running.stored_observations import stored_observations

    with path.open("wb") as file:
        for observation in stored_observations(run):
            file.write(msgspec.json.encode(to_document(observation)) + b"\n")
