"""The routes of the HTTP API.

- How does data enter? `ingest` and `imports`. `birdhouse send` first asks `offers`.
- How is it read? `reads` and `jobs`.
- How is it removed? `deletions` and `retention`.
- What else can an administrator reach? `device_tokens`, `network`, and `health`, which has the metrics.
"""
