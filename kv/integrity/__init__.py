"""Finds a replica whose state differs from its group's, and rebuilds it. Start at `replica`.

- Who is asked, and who is right? `comparison`, with `messages` and `provenance`
- What is compared? `digest`
- What happens to a replica that differs from a majority? `quarantine`. And without a majority? `dispute`
- When may a snapshot replace the data of a Paxos member? `snapshot_check`
- How long do answers wait for the first comparison? `initial_check`
- How do a primary and its backup compare before a transfer? `start_check`, with `start_report` and `tenure`
- How often, and how fast? `settings`
"""
