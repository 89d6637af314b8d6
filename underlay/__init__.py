"""The base layer: the node contract, links, faults, plans, the trace, and the two fabrics.

It is independent of MQTT, CoAP, gossip and storage protocols. `underlay.simulation` runs a plan in virtual
time, and `underlay.emulation` runs it on Mininet.

Start at `node`, which is all that a protocol sees, and then `plan`, which is all that a fabric gets.

- What can a node use? `node`, with `messages`, `store`, `clock`, `event` and `keepalive`
- What describes a run? `plan`, with `network` and `program_service`
- When does a packet arrive on a link, or get lost? `links`
- Where is a device, and how strong is its signal? `radio`
- When does it send on a shared channel, and does the frame collide? `access`
- Which route does a packet take? `paths`. Does a NAT let it in? `nat`. What differs with IPv6? `ipv6`
- How much energy does a device use, and what are its sleep settings? `power`
- What can fail? `faults`. Which order of events breaks a protocol? `races`
- What does a run record? `tracing`. What are its captures and logs called? `run_files`
- How do nodes run in real processes? `hosting`, with `kernel` and `security`
- When do our own protocols retry? `retry`
- How are events ordered in virtual time? `event_queue`
- How is a user told of a problem? `errors` has "did you mean", and `diagnostics` groups and filters warnings
- Which name does a hint offer? `similar_names`, with `usual_words`
- How are durations and sizes read, and sizes and long lists written? `durations`, `sizes`, `wording`
- Is `gateway` our package or the user's module? `own_packages`
- What if the processor cannot run DuckDB? `duckdb_guard`
- Which modules only give users a stable import path? `aggregates`, `link`, `trace`
- Where are the generic helpers? `support`
"""

import underlay.duckdb_guard  # noqa: F401  (importing it installs the guard)
