"""The commands that run and explain experiments.

- Where are `new`, `check` and `list`? `specs`, with `catalogue`.
- Where are `run`, `compare`, `report` and `diff`? `runs`, with `outcome`, `full_tables`, `robustness` and
  `tuning`.
- Where are `up`, `fault`, `exec`, `logs` and `clean`? `live`.
- What explains a run? `why`, `replay` and `timeline`.
- What makes many runs? `question`, `calibrate`, `campaign` and `lifetime`. The last two print `one_screen`.
"""
