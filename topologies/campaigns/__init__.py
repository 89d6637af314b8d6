"""Campaigns: many runs of one spec, of which only the outcomes are kept (docs/failures.md).

`design` lists the runs, `trial` makes one, `journal` stores its outcome, and `execution` drives them all.
`shrinking` minimises a failing schedule. `results` aggregates, and `report` and `charts` draw.
"""
