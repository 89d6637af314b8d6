"""What the clients of the store experienced, and what its changes did (docs/failures/clients.md).

Start at `totals`, which combines the rest.

- What do clients call available? `availability`.
- Were reads stale, or writes lost? `consistency`.
- What limited the throughput? `limits`.
- When did a `[[change]]` finish, and what did it move? `changes`.
"""
