"""The programming model: jobs, queries, records, keys and operators.

Start with `job` and `job_loading`. `query` builds a job declaratively, and `objects` wraps one from a
notebook.

- What does a job's code get? `records` or a `line` in a mapper, and `values` in a reducer.
- What applies its logic? `operators`, `joining`, and `filling` for empty windows and time weighting.
- What if a sensor has no value? `markers` and `marker_operands`.
- What is its input? `job_input` and `inputs`, with `bounds`, `levels` and `same_instant`.
- Which fields does it read? `usage`. Which storage keys? `key_ranges`.
- Which code belongs to it? `job_code`. What does it emit for one record? `outputs`.
- Which units do its readings get? `units`, `unit_evidence` and `payload_units`.
- How do stored records become rows again? `stored`.
- How is data encoded for and between tasks? `split_file`, `keys` and `sorted_runs`.
- What does a task report? `counters`, `facts` and `errors`.
"""
