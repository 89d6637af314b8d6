"""Whole commands that a user waits for first: `check`, small runs, `why`, a job, a report, the quickstart.

    python -m bench.start [--rounds 5] [--beside CHECKOUT] [NAME ...]

Each command runs in a new process with cached bytecode, and the median of the rounds is printed. CPU time
includes worker processes. `--beside` names another checkout, whose commands then take turns with ours.
Each checkout has its own folder of specs and runs. `thousand` simulates the same model in all releases.
"""

from __future__ import annotations

import argparse
import os
import resource
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

SMALLEST = """
name = "smallest"
duration_s = 10
warmup_s = 1
deadline_s = 2
architectures = ["star"]
network = { shape = "star", birdhouses = 2 }
sensor = [{ kind = "temperature", period_s = 1 }]
"""
THOUSAND = """
duration_s = 20
warmup_s = 3
deadline_s = 5
architectures = ["star"]
network = { shape = "grid", birdhouses = 1000, relays = 3 }
links.radio = { profile = "wifi-good", shared = false }
sensor = [{ kind = "temperature", period_s = 30 }]
"""
COMMANDS = {
    "check": "check new.toml",
    "run": "run smallest.toml --fabric simulation --no-report",
    "why": "why runs/smallest-1",
    "job": "job run hourly --input day.csv",
    "thousand": "run thousand.toml --fabric simulation --no-report",
    "run-and-report": "run smallest.toml --fabric simulation",
    "compare": "compare --fabric simulation",
    "report": "report runs/quickstart-1",
}


def measure(command: str, checkout: Path, folder: Path) -> tuple[float, float]:
    """Run `birdhouse` from `checkout` in `folder`. Returns the elapsed time and the CPU time, in seconds."""
    environment = os.environ | {"PYTHONPATH": str(checkout), "PYTHONDONTWRITEBYTECODE": ""}
    environment.setdefault("PYTHONPYCACHEPREFIX", str(folder.parent / "bytecode"))
    program = [sys.executable, "-c", "from birdhouse.cli import main; main()", *command.split()]
    start_s, start_cpu_s = time.perf_counter(), _children_cpu_s()
    done = subprocess.run(program, cwd=folder, env=environment, capture_output=True, text=True, check=False)
    if done.returncode:
        raise SystemExit(f"birdhouse {command} failed: {done.stderr}")
    return time.perf_counter() - start_s, _children_cpu_s() - start_cpu_s


def prepare(checkout: Path, folder: Path) -> None:
    """Write the specs and a table of 100 kB, and fill the cache of bytecode."""
    folder.mkdir()
    (folder / "smallest.toml").write_text(SMALLEST, encoding="utf-8")
    (folder / "thousand.toml").write_text(THOUSAND, encoding="utf-8")
    with (folder / "day.csv").open("w", encoding="utf-8") as table:
        table.write("time,device,temperature,humidity\n")
        for n in range(2880):
            hour, minute = divmod(n // 2, 60)
            table.write(f"2025-05-01T{hour:02}:{minute:02}:00Z,box{n % 2},1{n % 97 / 10},5{n % 89 / 10}\n")
    measure("new new.toml", checkout, folder)
    for name in ("check", "run-and-report", "why", "job"):
        measure(COMMANDS[name], checkout, folder)


def _children_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"of {', '.join(COMMANDS)}; default: all")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--beside", type=Path, metavar="CHECKOUT")
    arguments = parser.parse_args()
    if unknown := [name for name in arguments.names if name not in COMMANDS]:
        parser.error(f"there is no command {unknown[0]}")
    checkouts = [Path(__file__).parents[1], *([arguments.beside.resolve()] if arguments.beside else [])]
    with tempfile.TemporaryDirectory() as temporary:
        places = [(checkout, Path(temporary, str(n))) for n, checkout in enumerate(checkouts)]
        for checkout, folder in places:
            prepare(checkout, folder)
        for name in arguments.names or COMMANDS:
            for checkout, folder in places:
                if name == "report" and not (folder / "runs/quickstart-1").exists():
                    measure(COMMANDS["compare"], checkout, folder)
            rounds = [
                [measure(COMMANDS[name], checkout, folder) for checkout, folder in places]
                for _ in range(arguments.rounds)
            ]
            medians = [tuple(map(median, zip(*times, strict=True))) for times in zip(*rounds, strict=True)]
            cells = (f"{elapsed_s:5.2f} s, {cpu_s:5.2f} s of CPU" for elapsed_s, cpu_s in medians)
            print(f"birdhouse {COMMANDS[name]:<50} {'  beside '.join(cells)}", flush=True)


if __name__ == "__main__":
    main()
