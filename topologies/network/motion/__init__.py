"""Turns the positions, tracks and `signal` tables of a spec into the models of `underlay`.

- Which track does each device get? Start at `tracks`.
- How is a track file read? `files` chooses the reader, such as `tables` or `sites`, which fills a
  `recording`.
- Where on the Earth is a device? `placement`.
- Which channels have a signal model without asking for one? `default_signals`.
- How far does a signal carry? `signals`. Who is ever in range? `reach`.
- What does the report know of the tracks? `sampled_tracks`.
"""
