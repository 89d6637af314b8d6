"""Rules for a single observation: its formats, its validity, its time, its payload and its retries.

- How is a message decoded, and what do its names and values mean? `formats`, which imports and jobs share.
- Is it valid? Start with `validation`.
- Is it a retry? `duplicates`. Or has a state returned? `returns`, with `recent_runs`.
- Which clock does its time use, and how old is it? `times`.
- Which value does its payload hold? `readings`.
"""
