"""MQTT ingest for `birdhouse serve`, on the service's own port or from the user's broker.

Start with `endpoint`, which chooses between the two.

- How does the service's own port work? `listener` and `local`.
- Where does an upload wait? `relay`, within `budgets`.
- What does the read token receive? `masking`.
- Which topics belong to a device? `topics`.
- Does anybody receive a message that no source reads? `subscribers`.
- How is the user's broker read? `remote`, with `claim` and `deliveries`.
- Is a message a copy or a replay? `subscriptions` and `repeats`.
- Has a state returned, or is it resent? `session_runs`.
- How does it reach the gateway node? `intake`.
"""
