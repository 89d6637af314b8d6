"""The gateway accepts observations, delivers them to storage and answers queries (docs/design/gateway.md).

Start with `node`, which connects the parts. `messages` has what endpoints and other gateways send to it.

An observation passes these packages in order:

1. `ingest` receives a message over HTTP, MQTT or CoAP. A dissemination sends straight to `node`.
2. `observations` decodes and validates it, so that `ingest` can accept or reject it.
3. `devices` counts it, and remembers the latest value.
4. `delivery` routes and spools it, and writes it to its destinations.
5. `storage` reads it back, later packs it into a block, and finally removes it.
6. `mapreduce` runs jobs over it, `sql` queries it, and `dashboard` shows it.

Other questions:

- What does a file mean? `tables`. How does it reach the store? `imports`.
- What does a name or a unit mean, in tables and in messages? `meaning`. And a time or a zone? `times`.
- What sends from a real birdhouse? `sending`.
- Who answers a read? `queries`, which asks the other gateways through `peers`, and the store through
  `store_queries`. `letter_listing` chooses the dead letters that it shows.
- Who answers a request to delete? `deletion_requests`. And the offers of a sender? `offer_requests`.
- How does a command reach a gateway? `api_client`.
- What starts a gateway? `service` for `birdhouse serve`. It shares `deployment` with `birdhouse up`.
- Which machines does a service have? `cluster`.
- What runs only in an experiment? `experiments`.
- What does a gateway report? `events` for traces, `ingest_log` and `host_report` for its owner, and the
  diagnostics in `rules`.
"""

from underlay.own_packages import users_folders

__path__ = [*users_folders(__name__), *__path__]
