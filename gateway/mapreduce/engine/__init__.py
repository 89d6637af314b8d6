"""The distributed engine: a coordinator on the gateway and a worker on each storage host.

Start with `messages`, then read `coordinator` and `worker`. `deployment` places them on devices.
docs/algorithms/mapreduce.md explains the algorithm.

- Which gateway has a job? `rpc` finds it, and `replies` combines the coordinators' answers.
- How is a job accepted, and how does it survive a crash? `submission`; `job_log`.
- How is the store divided into splits? `planning` and `range_planning`. Files? `submission`.
- Must a finished map task run again? `job_state`, by the rule in `gateway.mapreduce.facts`.
- Which task runs next, and where? `schedule`, from `job_state` and `workers`.
- What does a worker do? `attempts`. Its input comes from `split_reader` and `series_scan`, or `shuffle`.
- What does a map task need besides its records? `split_metadata`.
- What happens to a result? `publisher`, which uses the modules of the next three questions.
- What if a replica of the input has wrong data? `replica_watch`.
- How are the status and the result read? `publisher` and `chunks`.
- When are results deleted? `kept_results`; `query_copies` for SQL, and `leftovers` for what failures leave.
- What if a result does not fit on the disk? `room`.
- What if there is no storage tier? `sink_store`.
"""
