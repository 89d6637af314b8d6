"""Builds the physical network of a spec: its devices, links, channels and motion. Start at `topology`.

- Which devices does a name or pattern mean? `roles`. Which names are unknown? `references`.
- How is a device built? `devices` and `boards`. Which currents does it draw? `power` and `transmit_current`.
- Which devices do not forward? `leaves`. Whom does a Wi-Fi station reach? `stations`.
- Where are the sink and the storage hosts? `sink` and `tier`.
- Which settings does a link get? `links` and `link_classes`; from a file: `file_links` and `sites`.
- Which links does a second gateway get? `further_sinks`.
- How does a survey or a K7 trace become the loss of each direction? `measured`.
- Which end of a link is behind its NAT? `nat`. What knows only IPv4? `ipv6`.
- Which radio links form a channel by default? `sharing`.
- How is a channel shared, and what does it lose? `access` and `channel_loss`.
- What does LoRaWAN set? `regions` and `receivers`. Which headers are elided? `uplink_headers`.
- Where are the devices, and who is ever in range? `motion`. What do hills add to the loss? `terrain`.
- Which channels and path loss does a Mininet-WiFi script give? `wifi_scripts`.
- Where is a device without a position drawn? `maps`.
- What is a device's signal margin? `margins`.
- Which key supplied a value, and which keys have no effect? `origins`. Which defaults matter? `assumptions`.
- How is a network of only the user's own hosts built? `plain`.
"""
