"""Diagnostics about sensors, programs and users' protocols."""

from underlay.diagnostics import Rule

SENSOR_UNITS_DIFFER = Rule("sensor-units-differ", "warning", "Sensors send one kind in different units.")
PROGRAM_COMMAND = Rule("program-command", "warning", "A program's command or one of its files is unusable.")
PROGRAM_CLOCK = Rule("program-clock", "warning", "Time dilation does not slow the timers of your programs.")
BROADCAST_STORM = Rule("broadcast-storm", "warning", "Your protocol keeps forwarding the same observations.")
STORM = BROADCAST_STORM("devices keep receiving the same observations", "Forward each observation only once.")
MISSED_BY_SLEEPERS = Rule(
    "missed-by-sleepers", "warning", "Sleeping devices missed messages of your protocol."
)
