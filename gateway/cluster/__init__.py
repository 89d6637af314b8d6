"""The files that describe a service and its machines. `gateway.service` runs and changes what they describe.

- Which hosts are there? Start with `config`. `text` edits that file, and `limits` checks its limits.
- What is in their folders? `folder` and `stamp`.
- Which access does a rejected file still withdraw? `withdrawals`.
- How does a command find the gateways? `client`.
"""
