"""Shared radio channels: ideal ones, ALOHA, CSMA/CA of IEEE 802.15.4 and the DCF of IEEE 802.11.

Start at `channel`, which has no collisions, and then `contention`, which adds them. Both fabrics drive these
models. The parameters are in `underlay.radio.access_rules`.

- When may a device send? `backoff`
- Which frames survive an overlap? `air`, `hop_air`, `measured_air`
- How are frames queued, acknowledged and retried? `contention`, with its state in `station`
- When does a LoRaWAN device of class A get a downlink? `class_a`
- Which LoRaWAN gateways receive an uplink, and who removes the duplicates? `gateways`
- Which access point repeats a Wi-Fi station's broadcast? `cell`
- When can a radio receive, and how long does a modem stay connected? `transceiver`
- How do the counters of links and channels become trace records? `link_usage`, `access_usage`
"""
