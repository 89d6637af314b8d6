"""Computes the metrics of a run from its manifest and trace.

Start at `summary`, which combines all metrics. `topologies.figures` says which of its values appear in
`summary.csv` and in tables.

- What does the trace say? `records` reads it once for all metrics.
- What became of each observation, and why? `ledger`.
- How many arrived, and how soon? `timeliness`.
- What failed? `failures`. What did that do to delivery? `impact`.
- What did it cost? `network` for traffic, `power` for energy, and `balance` for how evenly they are shared.
- How did the store do? `storage`, and `clients` for what its clients saw.
- What did the user's programs measure? `program_figures`. Did they fail? `program_exits`.
- Was the run safe, degraded or broken? `checks` computes the `verdict`. `incidents` adds warnings.
- How do several runs compare? `across_runs`, and `survivability` for `--kill`.
"""

from __future__ import annotations

from topologies.metrics.summary import Summary, read_summary, summarize, to_csv
from topologies.metrics.survivability import SurvivalCurve, survivability

__all__ = ["Summary", "SurvivalCurve", "read_summary", "summarize", "survivability", "to_csv"]
