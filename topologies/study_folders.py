"""Folders of campaigns and lifetime studies. They keep no traces, and each has a report of its own."""

from __future__ import annotations

from pathlib import Path

from underlay.errors import InputError


def is_study(folder: Path) -> bool:
    return is_campaign(folder) or (folder / "lifetime.json").exists()


def refuse_study(folder: Path) -> None:
    """Raise InputError if a folder that should hold runs is a study."""
    if is_study(folder):
        kind, spec = ("campaign", "worst-1.toml") if is_campaign(folder) else ("lifetime study", "spec.toml")
        hint = f"`birdhouse report` takes it alone, and `birdhouse run {folder / spec}` makes a run"
        raise InputError(f"is a {kind}, which keeps no traces", file=folder, hint=hint)


def is_campaign(folder: Path) -> bool:
    return (folder / "campaign.json").exists()
