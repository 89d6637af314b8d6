"""`birdhouse serve`: the gateway and the store for real sensors, on one machine or several.

Start with `serving`, which checks everything and then runs the `supervisor`.

One machine:

- Which nodes run on it? `plan`, from the cluster file and its `options`. Where do they listen? `ports`.
- Which changed files take effect? `reloading` and `cluster_withdrawals`.
- What does it print and report? `announcement`, `log_relay` and `reporting`.

The cluster:

- Which hosts are there? `cluster`. `cluster_text` edits that file, and `cluster_limits` checks its limits.
- What is in their folders? `cluster_folder` and `cluster_stamp`. `cluster_admin` creates the folders.
- Which hosts run an older release? `feature_level`.
- How is a machine replaced? `cluster_replacement`. How is it shut out? `cluster_revocation` and `probes`.
- Where are the clients? `client` finds the gateways. `devices`, `held_limits` and `kv_commands` use them.

MQTT, starting with `mqtt`:

- How does the service's own port work? `mqtt_listener` and `mqtt_local`.
- Where does an upload wait? `mqtt_relay`, within `mqtt_budgets`.
- Which topics belong to a device? `mqtt_topics`.
- How is the user's broker read? `mqtt_remote`, with `mqtt_claim` and `mqtt_deliveries`.
- Is a message a copy or a replay? `mqtt_subscriptions` and `mqtt_repeats`.
- How does it reach the gateway node? `mqtt_intake`.
"""
