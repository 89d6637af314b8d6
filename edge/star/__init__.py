"""Star dissemination: birdhouses publish to an MQTT broker, and subscribers read from it.

Start at `node`. The MQTT client, reconnection and the outbox are in `edge.mqtt`.

- When is an observation published again, and to which broker? `publisher`
- When is a message acknowledged? What happens to duplicates and invalid payloads? `subscriber`
- Which topics and settings are there? `topics`, `config`
"""
