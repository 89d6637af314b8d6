"""How observations enter the gateway: one endpoint for each protocol, and the intake that they share.

- Who receives a message? `http`, `mqtt` or `coap`. CoAP's sockets, options and blocks are in `edge.coap`.
- How does it become observations? All three use `gateway.observations.formats`, after `cbor` if needed.
- Whose message was refused? `subjects`.
- Is an observation accepted, and when does its sender learn that? `intake`.
- Which gateway takes a device? `precedence` has the rule. `shards` applies it to MQTT, and `share` to gossip
  and caching.
- Who reports the topics that nobody reads? `ignored`.
"""
