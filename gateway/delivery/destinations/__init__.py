"""Destination drivers. Each provides a `gateway.delivery.writer.Write`.

Start with `store`, the usual destination. `dispatch` selects the driver of any other. A driver runs inside
the gateway node, so it leaves real I/O to a binding.

- The store: `store`, and `store_among_imports` if it may have imported or packed readings.
- Another gateway: `upstream`, and `parts` for large observations.
- Files: the driver `files` and its binding `disk`, with `lines` for JSON Lines and `columnar` for Parquet.
- MQTT: `topics`.
- Webhooks: the driver `webhook`, its `webhook_messages`, and `webhook_binding` with `final_response`.
"""
