"""The command `birdhouse doctor`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import typer

from birdhouse.cli.options import JsonOption
from underlay.errors import Unavailable
from underlay.kernel.system import require_linux

if TYPE_CHECKING:
    from underlay.emulation.run.doctor import Finding


def doctor(as_json: JsonOption = False) -> None:
    """Check which features work on this machine. Exit code 1 if Mininet cannot run."""
    from birdhouse.cli.features import try_features
    from birdhouse.cli.tables import print_json

    findings: Sequence[Finding] = []
    try:
        require_linux("Mininet", "--fabric simulation works here")
    except Unavailable as error:
        mininet_works = False
        conclusion = str(error)
    else:
        from edge.mqtt.broker_check import check_star_broker
        from underlay.emulation.run.doctor import examine_thoroughly

        findings = examine_thoroughly(check_star_broker)
        # Mininet can run if only optional checks have failed.
        mininet_works = all(finding.good or finding.need == "extra" for finding in findings)
        if mininet_works:
            conclusion = "Runs on Mininet are possible here."
        else:
            conclusion = "Runs on Mininet are not possible here; --fabric simulation needs none of this."
    exit_code = 0 if mininet_works else 1
    features = try_features()
    if as_json:
        print_json({"mininet": mininet_works, "findings": findings, "features": features})
        raise typer.Exit(exit_code)
    if findings:
        _print_findings(findings)
    working_names = ", ".join(feature.name for feature in features if feature.works)
    print(f"Available features: {working_names or 'none'}.")
    for feature in features:
        if not feature.works:
            print(f"Unavailable: {feature.name}: {feature.problem}")
    print(conclusion)
    raise typer.Exit(exit_code)


def _print_findings(findings: Sequence[Finding]) -> None:
    from birdhouse.cli.tables import console, rows_table
    from underlay.emulation.run.doctor import RARELY_NEEDED

    rows = []
    for finding in findings:
        if finding.good:
            mark = "ok"
        elif finding.need == "extra":
            mark = "-"
        else:
            mark = "MISSING"
        rows.append({"": mark, "check": finding.name, "found": finding.detail})
    console().print(rows_table(rows))
    for finding in findings:  # outside the table, so that commands are not wrapped
        if finding.good or not finding.remedy:
            continue
        rarely_needed = finding.need == "extra" and finding.name in RARELY_NEEDED
        if not rarely_needed:
            print(f"{finding.name}: {finding.remedy}")
