"""Devices that sleep between their connections.

Start at `cycle`, which decides when a device wakes, gives up and retries.

- How does it hand over its queue? `star`, `dissemination`, `edge.caching.sleeper`, `edge.gossip.sleeper`
- What happens to a protocol's messages and timers without a connection? `held`, `timers`
- What does its queue keep? `edge.queues.device_queue`
- Where are the settings and their defaults? `underlay.power.sleep`, `topologies.planning.timing.sleep`
- When can its radio receive? `underlay.access.transceiver`
"""
