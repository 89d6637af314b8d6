"""Folders of campaigns and lifetime studies. They keep no traces, and each has a report of its own."""

from __future__ import annotations

from pathlib import Path

from underlay.errors import InputError


def is_study(folder: Path) -> bool:
    return _is_campaign(folder) or (folder / "lifetime.json").exists()


def refuse_study(folder: Path) -> None:
    """Raise InputError if a folder that should hold runs is a study."""
    if is_study(folder):
        kind, spec = ("campaign", "worst-1.toml") if _is_campaign(folder) else ("lifetime study", "spec.toml")
        hint = f"`birdhouse report` takes it alone, and `birdhouse run {folder / spec}` makes a run"
        raise InputError(f"is a {kind}, which keeps no traces", file=folder, hint=hint)


def write_study_report(folder: Path, target: Path) -> Path:
    """Raises InputError."""
    from topologies.campaigns import report as campaign_report  # imports matplotlib
    from topologies.campaigns.results import Campaign
    from topologies.longterm import report as lifetime_report
    from topologies.longterm.results import LifetimeStudy

    if _is_campaign(folder):
        campaign = Campaign(folder)
        if next(campaign.missing(), None) is not None:
            raise InputError("is unfinished", file=folder, hint=f"`birdhouse campaign {folder}` goes on")
        page = campaign_report.render(campaign)
    else:
        page = lifetime_report.render(LifetimeStudy.read(folder))
    try:
        target.write_text(page, encoding="utf-8")
    except OSError as error:
        raise InputError(f"cannot be written: {error.strerror}", file=target) from error
    return target


def _is_campaign(folder: Path) -> bool:
    return (folder / "campaign.json").exists()
