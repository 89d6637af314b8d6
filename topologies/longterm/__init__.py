"""Years of a colony, on two levels (docs/failures.md).

A renewal model decides who is down when: `renewal`, with `batteries` and `weather`. Short simulated runs
measure what the network delivers in such a state: `states`. `estimate` joins the two. Start at `study`.
"""
