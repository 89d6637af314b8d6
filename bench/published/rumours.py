"""Rumour mongering among 1000 sites, beside table 1 of Demers et al., PODC 1987."""

from __future__ import annotations

import argparse
from functools import partial
from statistics import fmean

from examples.rumour import spread
from topologies.running.parallel import local_workers

SITES = 1000
PUBLISHED = {1: (0.18, 1.7), 2: (0.037, 3.3), 3: (0.011, 4.5), 4: (0.0036, 5.6), 5: (0.0012, 6.7)}
"""Residue and messages per site, by the counter k. Feedback is not counted."""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=10)
    seeds = range(1, parser.parse_args().seeds + 1)
    print("k   never hear it   published   messages a site   published")
    with local_workers() as workers:
        for k, (residue, traffic) in PUBLISHED.items():
            residues, traffics = zip(*workers.map(partial(spread, SITES, k), seeds), strict=True)
            print(f"{k}{fmean(residues):16.4f}{residue:12}{fmean(traffics):18.2f}{traffic:12}", flush=True)


if __name__ == "__main__":
    main()
