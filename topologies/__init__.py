"""Experiments: specs, plans, runs, metrics and reports, with their Python API.

    >>> import topologies
    >>> comparison = topologies.compare("my.toml", fabric="simulation")        # doctest: +SKIP
    >>> [(row["architecture"], row["delivery_ratio"]) for row in comparison.table()]   # doctest: +SKIP

The functions are imported on first use, so that `birdhouse --help` starts quickly.

Start at `api`. A run passes through these steps:

1. `spec_source` and `spec` read the TOML or dict into a `Spec`. `arguments` checks the caller's other values.
2. `network` turns its shape into devices, links and channels, with the figures in `profile_data`.
3. `planning` places nodes on the devices, `faults` adds failures, and `protocols` loads a user's protocol.
4. `checks` looks for problems, which `rules` declares. `running` has a fabric run the plan and write a trace.
5. `metrics` reads the trace and computes the summary. `statistics` estimates over many runs,
   and `ranking` finds the best.
6. `reporting` shows the result, `explaining` answers `birdhouse why`, and `replay` animates the messages.

`studies` repeats these steps many times, and `trials` simulates the runs that are not kept. `calibration`
fits a link to a log, and `store_testing` is `birdhouse kv test`.

The other modules are shared by several steps:

- Where is a figure defined? Once, in `figures`. `summary.csv`, `[expect]`, tables and reference follow it.
- What does a run store beside its trace? `manifest`, `workload`, `job_results`, `samples`.
  What was due? `schedule`. By when? `deadlines`.
- What is each device taken to be? `cards`.
- How are stored results opened? `results`, `comparison_index`, `study_folders`; several at once: `combining`.
- What does a result show in a notebook? `notebook_view`.
- How do numbers become text or CSV? `formats`; a signal margin: `ratings`.
- What was sent? `captures` and `packets` read captured packets, and `message_contents` describes messages.
  `encoded_observations` finds the observations in them.
- Where are the example specs? `bundled`. How is a user's Python described? `user_code`.
"""

# ruff: noqa: F405 (the names in `__all__` come from `topologies.api`)

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

from topologies.bundled import examples_folder as examples_folder
from topologies.bundled import quickstart

__all__ = [
    "Answer",
    "Campaign",
    "Checked",
    "Comparison",
    "Run",
    "campaign",
    "check",
    "compare",
    "diff",
    "fault",
    "live",
    "load",
    "load_spec",
    "new",
    "question",
    "quickstart",
    "report",
    "run",
    "up",
    "why",
]


if TYPE_CHECKING:
    from topologies.api import *  # noqa: F403
else:
    # Hidden from type checkers, which would otherwise accept misspelt names.
    def __getattr__(name: str) -> object:
        if name == "live":  # works without the packages that the other functions import
            return import_module("topologies.running.live_networks.live_api").live
        if name in __all__:
            return getattr(import_module("topologies.api"), name)
        raise AttributeError(f"module 'topologies' has no attribute {name!r}")
