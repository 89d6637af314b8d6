"""Emulations that need time dilation: `python -m bench.dilation [PART ...]`, as root.

- `grid`: 200 birdhouses under each architecture, beside the simulation.
- `tree`: 1,000 birdhouses under the star, with the whole command's time and the memory that it takes.
- `parity`: the parity spec at a factor of 4, beside real time, at its usual loss and at 5 %.
- `calibrate`: the demo's architectures at fixed factors, with its estimated load and its measured lateness.
- `demo`: the demo under `auto`.
- `busy`: the demo beside two processes that spin.

Each line gives the factor that the run ended with, and the CPU that a second of the experiment took beside
the estimate of `topologies.running.first_dilation`. All parts together take about three hours on two cores.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import tempfile
import threading
import time
from itertools import product
from pathlib import Path

import topologies
from topologies.planning.building import build_experiment
from topologies.planning.plan import build_plan
from topologies.results import Run
from topologies.running.first_dilation import typical_load

LARGE = """
duration_s = 24
warmup_s = 6
deadline_s = 5
network = { shape = "%s", birdhouses = %d, relays = %d }
links.radio.profile = "wifi-good"
links.radio.shared = false # who collides depends on exact send times, which would hide the emulator's error
sensor = [{ kind = "temperature", period_s = 2 }]
"""
PARITY = Path(__file__).parents[1] / "tests" / "parity" / "parity.toml"
DEMO = Path(topologies.__file__).with_name("quickstart.toml")
ARCHITECTURES = ("star", "caching", "gossip")


def figures(run: Run) -> str:
    row = run.summary.row
    latencies = f"p50 {1e3 * row['latency_p50_s']:.1f} ms, p99 {1e3 * row['latency_p99_s']:.0f} ms"
    return f"{row['delivery_ratio']:.1%}, {latencies}, {row['bytes_on_air'] / 1e3:,.0f} kB"


def outcome(run: Run) -> str:
    manifest = run.manifest
    attempts = f"attempt {1 + len(manifest.set_aside)}"
    late = f"lateness {manifest.verdict.health['late_ratio']:.0%} of the limit"
    return f"{manifest.verdict.validity} at dilation {manifest.dilation:g}, {attempts}, {late}"


def command(spec: Path, architecture: str, fabric: str) -> Run:
    out = spec.with_name(f"{architecture}-{fabric}")
    arguments = ["run", str(spec), "-a", architecture, "--fabric", fabric, "--no-report", "--out", str(out)]
    program = [sys.executable, "-c", "from birdhouse.cli import main; main()"]
    subprocess.run([*program, *arguments], check=True, stdout=subprocess.DEVNULL)
    return Run(out)


def large(folder: Path, shape: str, birdhouses: int, relays: int, architecture: str) -> None:
    spec = folder / f"{shape}.toml"
    spec.write_text(LARGE % (shape, birdhouses, relays))
    simulated = command(spec, architecture, "simulation")
    available_kb, done = [_available_kb()], threading.Event()

    def watch() -> None:
        while not done.wait(2):
            available_kb.append(_available_kb())

    threading.Thread(target=watch, daemon=True).start()
    began_s = time.monotonic()
    emulated = command(spec, architecture, "mininet")
    took_s = time.monotonic() - began_s
    done.set()
    experiment = build_experiment(topologies.load_spec(spec), architecture)
    estimate = typical_load(build_plan(experiment), *experiment.spec.counted_s).cores
    health = emulated.manifest.verdict.health
    used = health["cpu_ratio"] * health["cpu"]["cores"] * emulated.manifest.dilation
    print(f"{birdhouses:,} on a {shape}, {architecture}: {outcome(emulated)}")
    print(f"  {took_s:.0f} s, {(available_kb[0] - min(available_kb)) / 1e6:.1f} GB")
    print(f"  CPU seconds in a second: {used:.2f}, estimated {estimate:.2f}")
    print(f"  Mininet:    {figures(emulated)}\n  simulation: {figures(simulated)}", flush=True)


def parity(folder: Path, architectures: list[str]) -> None:
    for architecture in architectures:
        for loss_ratio in (0.015, 0.05):
            for factor in (1, 4):
                settings = {"links.radio.loss_ratio": loss_ratio, "fabric.dilation": factor}
                out = folder / f"{architecture}-{loss_ratio}-{factor}"
                run = topologies.run(
                    PARITY, architecture, fabric="mininet", settings=settings, out=out, report=False
                )
                print(f"{architecture}, loss {loss_ratio}: {outcome(run)}: {figures(run)}", flush=True)


def calibrate(folder: Path, architectures: list[str], factors: list[float]) -> None:
    for factor, architecture in product(factors, architectures):
        settings, out = {"fabric.dilation": factor}, folder / f"{architecture}-{factor}"
        run = topologies.run(DEMO, architecture, fabric="mininet", settings=settings, out=out, report=False)
        experiment = build_experiment(topologies.load_spec(DEMO), architecture)
        health = run.manifest.verdict.health
        share = typical_load(build_plan(experiment), *experiment.spec.counted_s).share(health["cpu"]["cores"])
        load = f"load {health['cpu_ratio']:.2f}, estimated {share / factor:.2f}"
        print(f"{architecture}: {outcome(run)}; {load}", flush=True)


def demo(folder: Path, rounds: int) -> None:
    for number in range(1, rounds + 1):
        began_s = time.monotonic()
        runs = topologies.compare(fabric="mininet", out=folder / f"demo-{number}").runs
        outcomes = "; ".join(map(outcome, runs))
        print(f"demo {number}, {time.monotonic() - began_s:.0f} s: {outcomes}", flush=True)


def busy(folder: Path, rounds: int) -> None:
    spinners = [subprocess.Popen([sys.executable, "-c", "while True: pass"]) for _ in range(2)]
    try:
        demo(folder, rounds)
    finally:
        for spinner in spinners:
            spinner.kill()
            spinner.wait()


def _available_kb() -> int:
    lines = Path("/proc/meminfo").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("MemAvailable"))


def main() -> None:
    parts = ("grid", "tree", "parity", "calibrate", "demo", "busy")
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("parts", nargs="*", metavar="PART", default=parts)
    parser.add_argument("-a", "--architecture", action="append", choices=ARCHITECTURES)
    parser.add_argument("--rounds", type=int, default=10, help="of the demo")
    parser.add_argument("--factor", action="append", type=float, help="to calibrate; default: 1 and 2")
    options = parser.parse_args()
    architectures = options.architecture or list(ARCHITECTURES)
    for part in options.parts:
        if part not in parts:
            parser.error(f"no such part: {part}")
        with tempfile.TemporaryDirectory() as name:
            folder = Path(name)
            if part == "grid":
                for architecture in architectures:
                    large(folder, "grid", 200, 3, architecture)
            elif part == "tree":
                large(folder, "tree", 1000, 30, "star")
            elif part == "parity":
                parity(folder, architectures)
            elif part == "calibrate":
                calibrate(folder, architectures, options.factor or [1, 2])
            elif part == "demo":
                demo(folder, options.rounds)
            else:
                busy(folder, options.rounds)


if __name__ == "__main__":
    main()
