"""The message formats that a gateway accepts. MQTT, HTTP and CoAP all read them through `decoder`.

- How are Birdhouse's own JSON and msgpack read? `documents`. SenML? `senml`. A form? `forms`.
- What is read under `birdhouse/DEVICE/KIND`? `objects` and `bare_values`.
- Which lists are batches, and how is a long one refused cheaply? `batches`.
- How does a spec map a topic's messages to readings? `source`, with the topic filters in `filters`.
  `source_reader` applies it to a message.
- Which field of a platform's message is which reading? `dialects`. Add a new platform there, and its topics
  in `source`.
- What does a field mean? `values` reads numbers, states and times, and `units` finds stated units.
- Which values are masked? `credentials`. `redaction` masks them in dead letters and for MQTT subscribers.
- Which fields of a source's message are times? `timestamps`. Which dates a nested object? `nesting`.
- When did a change happen that a bridge reports by itself? `last_contact`.
- Which name and unit does a value get in the store? `reading`.
- Which error does an invalid message raise? `malformed`.
- When was a photograph taken? `exif`.
"""
