"""Diagnostics about campaigns, lifetime studies, questions and replays."""

from underlay.diagnostics import Rule

RUNS_EXCLUDED = Rule("runs-excluded", "warning", "A campaign's means exclude some runs, which can bias them.")
OLD_RUNS = Rule("old-campaign-runs", "warning", "Runs of an earlier release define availability differently.")
POOR_PREDICTIONS = Rule("poor-predictions", "warning", "The lifetime model mispredicts many sampled states.")
FAULTS_IGNORED = Rule("faults-ignored", "warning", "A lifetime study does not use the spec's faults.")
