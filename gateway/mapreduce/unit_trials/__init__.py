"""Compatibility with jobs and queries that read mixed units, and say neither "convert" nor "keep".

Some released jobs convert units themselves, and others rely on the engine. To tell them apart, this package
runs their code on trial values. No other package invents values. `model.units` has the rule itself.

- What does a job do with a number? `value_trials`. Does it convert correctly? `equivalence`.
- Does a ratio or a calibration include the conversion? `proofs`.
- Which keys does each unit reach? `key_watch`.
- What does an SQL query do? `queries`.
- Does code expect the conversion that a table or an import has made? `expectation`, `table_watch`.
- What follows from the trials? `model.unit_evidence`.
"""
