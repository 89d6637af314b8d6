"""Finds the records that an input has twice, so that each counts once. Start at `planning`.

- Where are copies possible? `spans`.
- When are two records equal? `identity`. Which of them is the copy? `comparison`.
- Does a file repeat a stretch of its own rows? `repeats` reads it, and `stretches` decides, with `runs`.
- Are two files exports of one logger? `devices`, which reads only `prefixes`.
- How are the files read in parallel? `passes`.
"""
