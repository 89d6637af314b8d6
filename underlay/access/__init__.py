"""Channels on which transmissions collide: ALOHA, CSMA/CA of IEEE 802.15.4 and the DCF of IEEE 802.11.

`air` decides which frames survive, `backoff` decides when each device sends, and `contention` joins them into
the channel that both fabrics drive. The parameters are in `underlay.radio.access_rules`.
"""
