"""`birdhouse serve`: the gateway and the store for real sensors, on one machine or several.

Start with `serving`, which checks everything and then runs the `supervisor`.

One machine:

- Which nodes run on it? `plan`, from `gateway.cluster` and its `options`. Where do they listen? `ports`.
- Which changed files take effect? `reloading`. When is it ready? `readiness`.
- What does it print and report? `announcement`, `examples`, `log_relay` and `reporting`.

Administration:

- Who creates the machines' folders? `cluster_admin`.
- Which hosts are refused for their release? `feature_level`.
- How is a machine replaced? `cluster_replacement`. How is it shut out? `cluster_revocation` and `probes`.
- How are readings deleted, and photographs exported? `admin`.
- Where are the other commands? `devices`, `held_limits` and `kv_commands`.
"""
