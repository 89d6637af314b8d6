"""The harness of the labs in `examples/lab*` (docs/start/course.md). Each lab's folder defines its own trial.

- What is one simulation, and how does it fail? `trial`; with clients of a key-value store, `calls`
- Which seeds are tried, and how does pytest report them? `search`
- What stops an endless loop, or a storm of timers? `watchdog`
- Which faults does a failure need? `shrinking`
- How is it put into words? `explanation`, with `stalls` for a failure to make progress

Students keep copies of those folders, so the names that they import from here are stable (docs/formats.md).
"""
