"""The rows that `birdhouse list` prints."""

from __future__ import annotations

import shlex
import tomllib
from collections.abc import Callable
from math import isinf
from pathlib import Path

from topologies import examples_folder, quickstart
from topologies.results import Row
from topologies.spec.named_shapes import Plain
from topologies.spec.options import VARIANTS
from topologies.spec.profiles import device_profiles, disk_profiles, link_profiles
from topologies.spec.shapes import SHAPES
from topologies.spec.tables.protocols import offered
from underlay.faults.catalogue import KINDS, about


def examples() -> list[Path]:
    """The bundled specs."""
    return [quickstart(), *sorted(examples_folder().glob("*.toml"))]


def overview() -> list[Row]:
    """Each topic with its names."""
    rows: list[Row] = []
    for topic, list_rows in TOPICS.items():
        names = [row["name"] for row in list_rows()]
        rows.append({"topic": topic, "names": names})
    return rows


def _architectures() -> list[Row]:
    built_in: list[Row] = [
        {"name": name, "of": variant.of, "about": variant.about} for name, variant in VARIANTS.items()
    ]
    plugins: list[Row] = [
        {"name": name, "of": name, "about": f"from {module}"} for name, module in offered().items()
    ]
    return built_in + plugins


def _profiles() -> list[Row]:
    return [
        {
            "name": name,
            "about": profile.title,
            "rate_kbps": None if isinf(profile.rate_kbps) else profile.rate_kbps,
            "delay_ms": profile.delay_ms,
            "jitter_ms": profile.jitter_ms,
            "loss_ratio": profile.loss_ratio,
            "burst_frames": profile.burst_frames,
            "fade_s": profile.fade_s,
            "mtu_bytes": profile.mtu_bytes,
            "radio": profile.radio,
        }
        for name, profile in link_profiles().items()
    ]


def _shapes() -> list[Row]:
    rows: list[Row] = []
    for name, shape in SHAPES.items():
        parameters = "hosts, file" if shape is Plain else ", ".join(shape.__struct_fields__)
        first_paragraph, _, _ = (shape.__doc__ or "").partition("\n\n")
        one_line = " ".join(first_paragraph.split())
        rows.append({"name": name, "parameters": parameters, "about": one_line})
    return rows


def _devices() -> list[Row]:
    return [
        {
            "name": name,
            "about": profile.title,
            "cpu_share": profile.cpu_share,
            "memory_mb": profile.memory_mb,
            "battery_j": profile.battery_j,
            "mtbf_h": profile.mtbf_h,
            "service_ms": round(profile.service_ms, 3),
            "disk": profile.disk,
        }
        for name, profile in device_profiles().items()
    ]


def _disks() -> list[Row]:
    keys = ("sync_ms", "capacity_gb", "write_cycles", "fails_by", "mtbf_h", "usd_per_gb")
    rows: list[Row] = []
    for name, profile in disk_profiles().items():
        figures = {key: getattr(profile, key) for key in keys}
        rows.append({"name": name, "about": profile.title, **figures})
    return rows


def _faults() -> list[Row]:
    return [
        {"name": name, "takes": kind.takes or "nothing", "about": about(kind)} for name, kind in KINDS.items()
    ]


def _examples() -> list[Row]:
    rows = []
    for path in examples():
        text = path.read_text(encoding="utf-8")
        description = tomllib.loads(text).get("description", "")
        command = shlex.join(["birdhouse", _subcommand_for(text), str(path)])
        rows.append({"name": path.stem, "about": description, "file": str(path), "command": command})
    return rows


def _subcommand_for(example_text: str) -> str:
    """The subcommand that an example's own text mentions, or else `compare`."""
    for subcommand in ("question", "campaign", "lifetime"):
        if f"birdhouse {subcommand}" in example_text:
            return subcommand
    return "compare"


TOPICS: dict[str, Callable[[], list[Row]]] = {
    "architectures": _architectures,
    "profiles": _profiles,
    "shapes": _shapes,
    "devices": _devices,
    "disks": _disks,
    "faults": _faults,
    "examples": _examples,
}
