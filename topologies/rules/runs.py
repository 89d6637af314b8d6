"""Diagnostics about runs and their results."""

from underlay.diagnostics import Rule

INVALID_RUN = Rule(
    "invalid-run", "warning", "The emulation was inaccurate, so some or all figures are unreliable."
)
UNVERIFIED_RUN = Rule("unverified-run", "warning", "The accuracy of the emulated links is unknown.")
RUN_REPEATED = Rule("run-repeated", "note", "The machine fell behind, so an attempt was discarded.")
EMULATOR_LIMIT = Rule("emulator-limit", "warning", "The emulator could not enforce or verify a setting.")
NOT_DILATED = Rule("not-dilated", "warning", "The machine fell behind, and your programs prevent dilation.")
DILATED_ACKS = Rule("dilated-acks", "note", "Under dilation, TCP sends more ACKs than in real time.")
NEEDS_MININET = Rule("needs-mininet", "warning", "The simulation skips real programs and packet captures.")
MODEL_LIMIT = Rule("model-limit", "note", "The run does not model or cannot observe an effect.")
CAPTURE_MISMATCH = Rule("capture-mismatch", "warning", "Packet captures contradict the emulator's counters.")
TRUNCATED_TRACE = Rule("truncated-trace", "warning", "The trace ends early, as after an interrupted copy.")

PROCESS_DIED = Rule("process-died", "warning", "A process on a device exited unexpectedly.")
OUTPUT_IGNORED = Rule("output-ignored", "warning", "A sink program printed lines that are not observations.")
PROGRAM_FAILED = Rule("program-failed", "warning", "A program that may end had a status other than 0.")
NO_SAMPLES = Rule("no-samples", "warning", "No line of a program matched the pattern of a figure.")
NOT_A_NUMBER = Rule("not-a-number", "warning", "The group of a figure's pattern held numbers and other text.")
GROUP_NOT_STARTED = Rule("group-not-started", "warning", "A replica failed before its group had a leader.")
DEAD_LETTERS = Rule("dead-letters", "warning", "The gateway rejected observations permanently.")
REPLICA_BEHIND = Rule("replica-behind", "warning", "Writes had not reached a live replica by the end.")
PARTIAL_CYCLE = Rule("partial-cycle", "warning", "The run is too short to project battery life and data.")
BATTERY_EXCEEDED = Rule(
    "battery-exceeded", "warning", "In a run of 0.4.0 or older, a device outlived its battery."
)
HOST_NOT_MEASURED = Rule("host-not-measured", "note", "A storage host was down when its data was measured.")
DATA_LOST = Rule("data-lost", "note", "Storage lost observations, or a fault destroyed or corrupted a disk.")
FAILED_DEVICES = Rule("failed-devices", "note", "Lists the devices that failed permanently in each run.")
WEIGHTED_RUNS = Rule("weighted-runs", "note", "`--kill` sampled the failure sets with unequal weights.")
NEVER_FAILED = Rule("never-failed", "note", "`--kill` never chose some devices. More seeds cover more.")
ROUTE_REPAIR = Rule("route-repair", "assumption", "Routes in use changed after the default delay of 5 s.")
IDLE_FLOW = Rule("idle-flow", "note", "A flow had nothing to send between the warm-up and the cool-down.")
UNDER_WAY = Rule("under-way", "note", "`--truth` counts readings as missing that had not arrived yet.")

UNCERTAIN_REASON = Rule("uncertain-reason", "note", "`why` lacks the data to be sure of a fate or a reason.")
PARTIAL_TEST = Rule("partial-test", "note", "`why --test` could not test each fault against the run itself.")
NO_MESSAGES = Rule("no-messages", "warning", "A replay has no message log, and cannot repeat the run.")
BAD_MESSAGE_LOG = Rule("bad-message-log", "warning", "The message log is truncated or contradicts the trace.")
PARTIAL_REPLAY = Rule("partial-replay", "warning", "A replay omits entries, or its filter matches nothing.")

LEGACY_NOTE = Rule("legacy-note", "note", "A note that an earlier release stored without a code.")
LEGACY_WARNING = Rule("legacy-warning", "warning", "A warning that an earlier release stored without a code.")
