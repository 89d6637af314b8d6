"""Retention: deletes observations by age or by size. `docs/data/retention.md` has the rules.

All state is in the store, as `pages` that list each observation's size and time of storing. Writers add them
(`recording`). A sweep (`sweeper`) sums them up (`census`), merges and corrects them (`rebuilding`), and then
deletes (`eviction`). Every gateway sweeps, without a lease, which a store with full disks could not grant.
Packed observations are in no page, because their blocks have the same facts (`block_spans`).

A changed limit that would delete much is held until the owner confirms it. `guard` decides that from the
`limit_record` in the store and a `preview`. `holds` has what the owner sees.

`claims` also record what may be deleted: they let `gateway.imports.server.undo` remove an import.

Start with `sweeper`. It works in `spans`, through `slot_access`. `limits` has the settings, `clocks` guards
against a wrong clock, and `ledger` reads the records of earlier releases. The disk space is freed later: see
`kv.maintenance.disk_space`.
"""
