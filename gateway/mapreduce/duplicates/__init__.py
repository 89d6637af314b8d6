"""Finds the downloads that an input has twice, so that their rows count once. Start at `marking`.

A *download* is a file, or a piece of a file between two steps back of its times.

- Where do downloads overlap? `spans`. Into which pieces does a file fall? `repeats`.
- When are two records equal? `identity`. Which of them is the copy? `comparison`.
- Do the downloads count once, or must the user decide? `agreement`.
- Are two files that are read as different devices exports of one logger? `devices`.
- How are the files read in parallel? `passes`.
"""
