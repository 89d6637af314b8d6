"""Turns a spec into a plan: the network, the fault timeline, and the nodes on each device.

Start at `experiment`, which is one architecture of a spec. `plan` turns it into what a fabric runs.

- How is an experiment created and validated? `building`.
- Which nodes are the same for all architectures? `common_nodes`.
- Which nodes carry the observations? `architectures`, with `gossip_checks` for quiet networks.
- Where are the star's brokers? `brokers`.
- Which sensors does a device have? `sensing`. Can an urgent one overtake? `urgent`.
- What else is placed? `gateways`, `jobs`, `flows`, `roaming`, and a user's `commands`.
- Where are the store's clients, late replicas and changes? `store`.
- How long are timeouts, idle timers and sleep? `timing`.
- What load is expected? `load`, with `airtime`.
- What is each device taken to be, and which of that is a default? `device_cards`.
- What is recorded for the metrics and the map? `run_manifest`, `run_schedule`, `usage` and `site`.
- What does `birdhouse up` add? `deployment`, `endpoint`, `outward`, `attach`; with kept data: `resumption`.
- What bounds the memory of the live quickstart? `quickstart_retention`.
- What runs on a network of only the user's own hosts? `plain`.
"""
