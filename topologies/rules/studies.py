"""Diagnostics about campaigns, lifetime studies, questions, replays and calibration."""

from underlay.diagnostics import Rule

RUNS_EXCLUDED = Rule("runs-excluded", "warning", "A campaign's means exclude some runs, which can bias them.")
OLD_RUNS = Rule("old-campaign-runs", "warning", "A campaign has runs of an earlier release.")
POOR_PREDICTIONS = Rule("poor-predictions", "warning", "The lifetime model mispredicts many sampled states.")
FAULTS_IGNORED = Rule("faults-ignored", "warning", "A lifetime study does not use the spec's faults.")
LINK_DRIFT = Rule("link-drift", "warning", "Delivery differs between the halves of a calibrated log.")
IRREGULAR_LOG = Rule("irregular-log", "warning", "The frames of a calibrated log have no fixed period.")
PING_TIMING = Rule("ping-timing", "assumption", "The output of ping does not show when requests were sent.")
FEW_GAPS = Rule("few-gaps", "warning", "A calibrated log has too few gaps to show how long they last.")
CENSORED_GAPS = Rule("censored-gaps", "warning", "A calibrated log lacks the start or end of its long gaps.")
