"""Keeps a network file with the results, so that a run can be repeated after the original was edited."""

from __future__ import annotations

from hashlib import sha256
from pathlib import Path

from msgspec.structs import replace

from topologies.spec.model import Spec
from topologies.spec.named_shapes import NetworkFile
from topologies.spec.tables.terrain import STORED_GROUND

_PREFIX = "network-"


def with_network_copy(spec: Spec, spec_folder: Path, folder: Path) -> Spec:
    """Copy the network's file into `folder`, and return the spec that names the copy from there.

    A script is not copied, because it may import its neighbours.
    """
    network = spec.network
    if not isinstance(network, NetworkFile):
        return spec
    original = spec_folder / network.file
    if not original.is_file() or original.suffix == ".py":
        return spec
    data = original.read_bytes()
    name = copy_name(original, sha256(data).hexdigest())
    if (folder / name).resolve() != original.resolve():  # a moved campaign may have only the copy
        (folder / name).write_bytes(data)
    return replace(spec, network=replace(network, file=name))


def copy_name(original: Path, digest: str) -> str:
    """The name of the copy of a network file with this SHA-256."""
    extension = "".join(original.suffixes[-2:])  # such as ".csv.gz"
    return f"{_PREFIX}{digest[:8]}{extension}"


def with_copy_found(spec: Spec, folder: Path) -> Spec:
    """A run's spec, with the absolute names of the network and the ground that its folder keeps."""
    if spec.terrain.files and (folder / STORED_GROUND).is_file():
        spec = replace(spec, terrain=replace(spec.terrain, file=str(folder.absolute() / STORED_GROUND)))
    network = spec.network
    if not isinstance(network, NetworkFile):
        return spec
    if network.file.startswith(_PREFIX) and (folder / network.file).is_file():
        return replace(spec, network=replace(network, file=str(folder.absolute() / network.file)))
    return spec
