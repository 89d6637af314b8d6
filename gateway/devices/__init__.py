"""What the gateway knows about each device.

- Which value is the latest? Start with `registry`. `recovery` keeps it in line with the store.
- When may a value from the store be wrong? `leader_watch`.
- When is a device silent? `silence`.
- What is wrong with its messages, and which state does it have? `problems`.
- Does a payload have a value? `values`.
- Which token belongs to a device? `tokens`. Its topics are in `gateway.ingest.mqtt.topics`.
"""
