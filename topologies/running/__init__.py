"""Runs plans: single runs, comparisons, and networks that stay up.

Start at `runner`, which runs one experiment and writes its folder. `single_experiment` builds that
experiment, and `single_run` joins the two for `birdhouse run`.

- Which runs does a comparison have? `grid` lists them, `comparison` runs them, and `parallel` chooses where.
- Simulation or Mininet? `fabrics`. How much slower than real time? `dilation`.
- How long will it take? `progress` for simulations, and `countdown` for emulations.
- How are results kept from being half written or overwritten? `folders` and `export_targets`.
- How does a job read a finished run? `stored_observations`.
- How does finished work survive Ctrl-C? `interrupts`.
- What does `birdhouse up` do? `live`, with its data in a `data_folder`.
- What does a test get from `birdhouse.live`? `live_api` returns the handle in `live_network`. It runs
  commands with `live_exec`, and reads `live_records` through `live_queries` and `live_observations`.
- Who removes a live network after its test was killed? `live_guard`, which `live_process` starts.
- What if a user's module hides our `gateway`, `edge` or `kv`? `child_calls`.
"""
