"""DNS for the emulated network.

Devices announce themselves (`node`), `registry` holds their leases, `zone` builds responses, `server` handles
the sockets, and `plan` assigns the nodes to devices.
"""
