"""MQTT: paho-mqtt and mosquitto for the emulation, models for the simulation, and their shared interface.

Start at `messages`, which a node exchanges with either client.

- When does a client reconnect, or notice a dead connection on a quiet network? `session`, `watchdog`
- What happens to unacknowledged messages? `outbox`, `qos2`
- What runs in the simulation? `model_client`, `model_broker`, `packets`
- What runs on real sockets? `paho_binding`, `paho_client`, `mosquitto`
- How does a run on them use TLS? `paho_tls`
- How does a broker save before it acknowledges, and make publishers wait? `durable_broker`, `sink_queue`
- How are real packets read? `packet_scanner`, `client_packets`, `frames`
- How is mosquitto run and watched? `private_broker`, `saved_sessions`, `broker_log`, `ignored_topics`
- Can mosquitto run on this machine? `broker_check`
- How is a user's own broker reached? `remote`, `remote_broker`
- Is a message a bridge's replay? `bridge_replay`
"""
