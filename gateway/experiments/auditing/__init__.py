"""The evidence that an experiment's gateway records for the verdict.

Start with `audit`, which reads back the spool and the store at the end. `listing` lists the store for it.
`history` traces each storage call, for the linearizability check.
"""
