"""Accepts or rejects an observation, whichever endpoint it came through.

Start with `admission`.

- When does the sender get its acknowledgement? `replies`.
- After which requests may a state return? `request_runs`.
- What becomes of invalid input? `gateway.delivery.dead_letters`; without a storage tier, `plain_sink`.
- Who lists the devices of a simulated sink without a gateway? `listing_sink`.
- How long must a refused device wait? `backoff`.
"""
