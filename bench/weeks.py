"""What a simulated week of a quiet site costs, beside another release: a greenhouse, and 100 LoRaWAN nodes.

Usage: `python -m bench.weeks [--other CHECKOUT_OR_COMMAND] [--sites NAME ...] [--days N] [--repeats N]`

Each figure is the median CPU time of a whole `birdhouse compare` with its report. The releases take turns.
A checkout, such as that of `git worktree add /tmp/other COMMIT`, runs with this environment's packages.
"""

from __future__ import annotations

import argparse
import os
import shlex
import subprocess
import sys
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

SITES = {
    "greenhouse": """
        network = { shape = "custom", hub = "barn", relays = ["gate"], sink_at = ["barn", "gate"] }
        fault = [{ kind = "crash", device = "barn", at_s = 3600, for_s = 3600 }]

        [[channel]]
        name = "wifi"
        profile = "wifi-good"
        members = ["barn", "gate", "bed1", "bed2", "bed3"]

        [[sensor]]
        kind = "co2"
        unit = "ppm"
        range = [400, 1200]
        period_s = 120
    """,
    "lorawan": """
        deadline_s = 600
        architectures = ["unconfirmed"]
        network = { shape = "star", birdhouses = 100, relays = 0, sink_at = ["hub"] }
        links.radio = { profile = "lorawan-sf7", class_a = "birdhouses" }

        [[sensor]]
        kind = "soil_moisture"
        unit = "%"
        range = [20, 60]
        period_s = 900
    """,
}
_MAIN = (
    "import sys; sys.path.insert(0, sys.argv.pop(1)); sys.argv[0] = 'birdhouse'; "
    "from birdhouse.cli import main; sys.exit(main())"
)


def command_of(release: str) -> list[str]:
    """The command `birdhouse` of a release, which is given as a checkout or as a command."""
    if Path(release).is_dir():
        return [sys.executable, "-c", _MAIN, str(Path(release).resolve())]
    return shlex.split(release)


def measure(command: list[str], site: str, duration_s: float) -> float:
    """The CPU seconds of one comparison."""
    with TemporaryDirectory() as folder:
        spec = Path(folder, f"{site}.toml")
        spec.write_text(f"duration_s = {duration_s}\n{SITES[site]}", "utf-8")
        arguments = [
            "compare",
            str(spec),
            "--fabric",
            "simulation",
            "--workers",
            "1",
            "--out",
            f"{folder}/out",
        ]
        before = os.times()
        run = subprocess.run([*command, *arguments], capture_output=True, text=True, check=False)
        after = os.times()
    if run.returncode:
        raise SystemExit(run.stdout + run.stderr)
    return after.children_user - before.children_user + after.children_system - before.children_system


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.weeks")
    parser.add_argument("--other", help="another release: its checkout, or its command `birdhouse`")
    parser.add_argument("--sites", nargs="+", choices=SITES, default=list(SITES))
    parser.add_argument("--days", type=float, default=7.0)
    parser.add_argument("--repeats", type=int, default=3)
    options = parser.parse_args()
    commands = [command_of(str(Path(__file__).parents[1]))]
    if options.other:
        commands.append(command_of(options.other))
    for command in commands:  # A first run may have to compile the modules.
        measure(command, "lorawan", 7200)
    print("site          CPU s" + ("  other, CPU s  ratio" if options.other else ""))
    for site in options.sites:
        rounds = [
            [measure(command, site, 86_400 * options.days) for command in commands]
            for _ in range(options.repeats)
        ]
        cpu_s = [median(times_s) for times_s in zip(*rounds, strict=True)]
        row = f"{site:<11}{cpu_s[0]:>8.1f}"
        if options.other:
            row += f"{cpu_s[1]:>14.1f}{cpu_s[0] / cpu_s[1]:>7.2f}"
        print(row, flush=True)


if __name__ == "__main__":
    main()
