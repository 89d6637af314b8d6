"""What to make of runs that are invalid because the machine was late, and how to get valid ones."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from typing import NamedTuple

from topologies.formats import seconds
from topologies.manifest import Manifest
from topologies.planning.timing.dilation_factors import SETUP_S

CAUTION = (
    "Do not trust a late run's latencies. Its delays can also cause timeouts, which add traffic and lower "
    "the on-time rate."
)
_PLAIN_CAUTION = (
    "A late run's times are too long, and its rates too low. Fast links over several hops can cause that."
)
_REPLACED_OPTIONS = ("--fabric", "--dilation", "--out")


class Remedy(NamedTuple):
    purpose: str
    command: str


def caution(manifests: Sequence[Manifest]) -> str:
    """What not to trust. Empty if all late runs count, because the answer then says that itself."""
    late = [
        manifest for manifest in manifests if manifest.verdict.machine_was_late and manifest.is_unreliable
    ]
    if not late:
        return ""
    return _PLAIN_CAUTION if late[0].is_plain else CAUTION


def remedies(manifests: Sequence[Manifest]) -> list[Remedy]:
    """The commands for the simulation and, since those can take hours, then for valid runs.

    Empty if no run was late.
    """
    late = [manifest for manifest in manifests if manifest.verdict.machine_was_late]
    if not late:
        return []
    runs = [manifest for manifest in manifests if manifest.command == late[0].command]
    words = shlex.split(late[0].command)
    place = ""
    if words[1:2] not in (["run"], ["compare"]):  # Python or a study made the run.
        runs = late[:1]
        words = ["birdhouse", "run", "spec.toml"]
        place = ", in the run's folder"
    command = shlex.join([*late[0].launcher, *_without_replaced_options(words[1:])])
    if late[0].is_plain or late[0].sample_sources:
        # The simulation runs no programs, and dilation would change the times that they print.
        return [Remedy(f"to repeat it on a less busy machine, or with slower links{place}", command)]
    factor = max(run.dilation_needed or run.dilation for run in runs)
    time = seconds(round(sum(SETUP_S + factor * run.duration_s for run in runs)))
    machine = "" if all(run.dilation_needed for run in late) else " on a less busy machine"
    valid = Remedy(
        f"for a valid run{machine} (about {time}){place}", f"{command} --fabric mininet --dilation {factor:g}"
    )
    if any(run.is_own_program for run in runs):  # The simulation would refuse the whole command.
        return [valid]
    simulated = Remedy(f"to simulate instead{place}", f"{command.removeprefix('sudo ')} --fabric simulation")
    return [simulated, valid]


def _without_replaced_options(words: Sequence[str]) -> list[str]:
    kept: list[str] = []
    remaining = iter(words)
    for word in remaining:
        option, has_value, value = word.partition("=")
        if option not in (*_REPLACED_OPTIONS, "--set"):
            kept.append(word)
            continue
        if not has_value:
            value = next(remaining, "")
        if option == "--set" and not value.startswith("fabric.dilation="):
            kept += [option, value]
    return kept
