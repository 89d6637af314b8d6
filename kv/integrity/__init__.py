"""Finds a replica whose state differs from its group's, and rebuilds it. Start at `replica`.

- Who is asked, and who is right? `comparison`, with `messages` and `provenance`
- What is compared? `digest`
- What happens to a replica that differs from a majority? `quarantine`. And without a majority? `dispute`
- How often, and how fast? `settings`
"""
