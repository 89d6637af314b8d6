"""The ledger: what became of every observation that the spec schedules, and why (docs/why.md)."""
