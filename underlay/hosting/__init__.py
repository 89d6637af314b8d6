"""Hosts nodes in a real process, on real sockets, timers and disks: on Mininet, and for `birdhouse kv`.

Start at `process`. It runs a `driver`, which gives each node a `node_context`.

- When do handlers run, and when are their writes committed together? `device_loop`
- How do messages travel? `datagrams`, `streams`
- Where are timers, long work, sleep and stores? `timers`, `dilated_loop`, `work`, `network_switch`, `disks`
- How does a process start? `incarnation`, `preload`, and without Mininet `loopback`
- Who restarts a service's process? `supervisor`
- How do hosts authenticate each other? `mutual_tls`, `tls_datagrams`
- Which hosts are too old to talk to? `membership`
- Which clients are accepted, and who gets file descriptors? `secure_listener`, `descriptors`
- Which local port does a live network get? `local_ports`
- How long may an upload take, and where does it wait? `uploads`
- What does a process write down? `logs`, `internal_errors`, `trace_file`, `recording`, `host_time`
"""
