"""Gives each device its sensors.

Start with `sensors`. Those that replay a file are in `replays`, which reads it with `table_recording`.
Their units are in `sensor_units`. `logs` gives devices the rows of a camera's log.
`sensor_faults` checks what `bad-sensor` hits.
`timers` lets a sleeper read several in one wake-up.
"""
