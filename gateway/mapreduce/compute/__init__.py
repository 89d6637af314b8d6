"""Map and reduce tasks as functions from files to files. Every executor runs these.

Start with `tasks`, whose arguments and outcomes are in `requests`.

- How does a map task run? `map_attempt`. It reads `map_input`, and writes `map_output`.
- How are the records of a file read? `files` and `text`.
- Is its input large enough to read by columns, and how much memory may it use? `input_size`.
- Where does it run? `isolation` prepares its process, and `scratch` holds its files.
- Which records does a task leave out? `left_out`.
- Do the records that all tasks left out fail the job? `bad_records`.
- Do tables mix series? `profiling` in each task, then `findings` and `conflicts`. `examination` gathers the
  profiles on this machine.
- Do stored series mix sensors or units? `stored_series`.
- Which units has a task read? `unit_watch`. Where does each one go? `key_watch`.
- Which directions are in radians? `radians`.
- What does its format warn of? `format_watch`.
- Does the result depend on the splits? `check` and `job_globals`.
- Do the times of its files end intervals? `interval_files`. Do dated files have gaps? `dated_runs`.
"""
