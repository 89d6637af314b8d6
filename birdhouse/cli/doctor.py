"""The command `birdhouse doctor`."""

from __future__ import annotations

import typer

from birdhouse.cli.options import JsonOption
from underlay.errors import Unavailable
from underlay.kernel.system import require_linux


def doctor(as_json: JsonOption = False) -> None:
    """Try what works on this machine, and show what is missing. Exits with 1 if Mininet cannot run."""
    from birdhouse.cli.tables import console, print_json, rows_table
    from topologies.running.features import try_features

    try:
        require_linux("Mininet", "--fabric simulation works here")
    except Unavailable as error:
        findings, possible, conclusion = [], False, str(error)
    else:
        from underlay.emulation.run.doctor import examine

        findings = examine(start_broker=True)
        possible = all(finding.good or finding.need == "extra" for finding in findings)
        conclusion = (
            "Runs on Mininet are possible here."
            if possible
            else "Runs on Mininet are not possible here; --fabric simulation needs none of this."
        )
    features = try_features()
    if as_json:
        print_json({"mininet": possible, "findings": findings, "features": features})
        raise typer.Exit(0 if possible else 1)
    rows = [
        {"": "ok" if f.good else "-" if f.need == "extra" else "MISSING", "check": f.name, "found": f.detail}
        for f in findings
    ]
    if rows:
        console().print(rows_table(rows))
    for finding in findings:  # outside the table, so that commands are not wrapped
        if not finding.good and finding.remedy:
            print(f"{finding.name}: {finding.remedy}")
    print(f"These work here: {', '.join(each.name for each in features if each.works) or 'none'}.")
    for feature in features:
        if not feature.works:
            print(f"Not {feature.name}: {feature.problem}")
    print(conclusion)
    raise typer.Exit(0 if possible else 1)
