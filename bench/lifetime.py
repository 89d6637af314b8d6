"""Time for ten years of 50 birdhouses in three architectures, beside one event run extended to ten years."""

from __future__ import annotations

import time
from pathlib import Path
from tempfile import TemporaryDirectory

from topologies.planning.building import build_experiment
from topologies.spec.reader import load_spec
from topologies.studies.lifetime.histories import HOURS_PER_YEAR
from topologies.studies.lifetime.states import measure
from topologies.studies.lifetime.study import lifetime

SPEC = Path(__file__).parents[1] / "examples" / "decade.toml"


def main() -> None:
    began_s = time.perf_counter()
    with TemporaryDirectory() as folder:
        lifetime(SPEC, out=Path(folder, "study"))
    print(f"two-level model: {time.perf_counter() - began_s:.0f} s (target: 300 s)")
    spec, began_s = load_spec(SPEC), time.perf_counter()
    for name in spec.architectures:
        measure(build_experiment(spec, name))
    days = (time.perf_counter() - began_s) / spec.duration_s * spec.lifetime.years * HOURS_PER_YEAR / 24
    print(f"event runs of one history, extrapolated from {spec.duration_s:g} s: {days:.0f} days")


if __name__ == "__main__":
    main()
