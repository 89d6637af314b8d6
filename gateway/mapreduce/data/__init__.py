"""What passes between a job's code and its tasks. Every other package builds on this one.

- What does a mapper get? `records`, or a `line` of text.
- Which of two readings with one time is the later? `arrival_order`.
- How are its pairs encoded and sorted? `keys` and `sorted_runs`.
- How does a job count, and how does it fail? `counters` and `errors`.
- How many bad rows may its input have? `bad_rows_limit`.
"""
