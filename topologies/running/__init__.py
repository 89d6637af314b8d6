"""Runs plans: single runs, comparisons, and networks that stay up.

Start at `runner`, which runs one experiment and writes its folder. `single_experiment` builds that
experiment, and `single_run` joins the two for `birdhouse run`.

- Which runs does a comparison have? `grid` lists them, `comparison` runs them, and `parallel` chooses where.
- Simulation or Mininet? `fabrics`.
- How much slower than real time? `first_dilation` estimates it, `dilation` repeats a late run, and
  `time_budget` limits the repetitions.
- How long will it take? `progress` for simulations, `countdown` for emulations, and `stage_display`
  for other long work.
- How are results kept from being half written or overwritten? `folders` and `export_targets`.
- How does finished work survive Ctrl-C? `interrupts`.
- How does a network stay up, for `birdhouse up` or a test? `live_networks`.
- What if a user's module hides our `gateway`, `edge` or `kv`? `child_calls`.
"""
