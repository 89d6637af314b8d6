"""Estimates years of a colony, on two levels (docs/failures/campaigns.md#years-after-deployment).

Simulating years packet by packet would take far too long, and nearly all of that time nothing changes. So
the study separates two questions. A *state* is the set of devices that are down. A *history* is one possible
course of the years, as a sequence of states.

Who is down when? A renewal model draws many histories without any packets: `renewal` for boards and disks,
`batteries` and `weather` for power, and `histories` for both together. What does the network deliver in a
state? Short simulated runs measure that: `states`. Delivery over the years is the mean over the states,
weighted by their shares of the time. There are too many states to run them all, so `estimate` predicts each
and corrects the predictions from a sample. `outlook` does all this for one architecture. Start at `study`.

`records` and `results` hold the outcome. `wording`, `table` and `report` present it.
"""
