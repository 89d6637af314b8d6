"""A linearizability checker for client histories, independent of the replication protocols.

Start at `api`. `operation` and `history` define its input.

- How is a valid order found? `linearizability`, or `unique_writes` for a hot key
- What should each call return? `register`, `json_register`
- Which calls prove a violation, and of which kind is it? `shrinking`, `counterexample`
"""
