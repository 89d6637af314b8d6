"""The gateway's side of an import and its undo. `gateway.imports.client` is the client.

Start with `writer`, which handles one request of readings.

- Is a block in the request valid? `blocks`.
- Which readings are new, and which keys do they get? `planning`.
- How are they written? `storing`, through `gateway.delivery.device_write`.
- How does an import begin and end? `catalogue_requests`.
- What does an undo remove? `undo`. When is it refused? `undo_safety`.
"""
