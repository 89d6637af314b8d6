"""Campaigns: many runs of one spec, of which only the outcomes are kept (docs/failures/campaigns.md).

Start at `execution`, which drives the rest. `design` numbers the runs, `trial` makes one, and `journal`
stores its outcome. `extension` adds seeds to a campaign. `shrinking` proposes smaller fault schedules for a
failing run, and `probing` runs them. `results` reads the folder and `samples` estimates its figures.
`wording`, `charts` and `report` present them.

`folder` streams the stored outcomes, `coverage` records what `--kill` could crash, and `time_limit`
interrupts a run that takes too long. `moving` finds the files of a folder that has moved.
"""
