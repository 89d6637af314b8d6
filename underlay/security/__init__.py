"""Certificates, TLS and credentials of a service.

Start at `access`, which says what protects a port. `underlay.hosting` applies it to sockets.

- Which clients and tokens are there? `credentials`
- Whom has a service refused? `refused_senders`
- Who needs no token under `up` and `kv serve`? `owner`
- What protects the nodes' ports without TLS? `node_access`
- How do hosts prove who they are? `certificates` creates the files, and `tls` loads them
- Which certificates does an experiment with `tls` use? `run_certificates`
"""
