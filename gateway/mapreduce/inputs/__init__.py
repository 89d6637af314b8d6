"""What a job reads: files or the store. Start with `splits`, which selects the input and divides it.

- Which readings are selected? `bounds`, `row_kinds` and `same_instant`. Which storage keys? `key_ranges`.
- What must a job with functions declare? `declarations`. How does it get any column? `row_fields`.
- In which zone do days begin? `day_zone`.
- How does a task get a split of the store? `split_file`.
- How do stored records become rows again? `stored`.
- What if a sensor has no value? `markers`.
- Which units do readings get? `units` and `payload_units`.
- Which formats cause a warning? `intervals` and `levels`.
"""
