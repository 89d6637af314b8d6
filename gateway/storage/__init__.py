"""How the gateway reads, writes and monitors the key-value store.

- How are dependent commands written? Start with `script`.
- How is an observation read? `reader`. `large_observations` handles those that need several commands.
- How are keys found in all slots? `slots`.
- When are two observations one record? `identity`.
- Is the store available? `monitor`.
"""
