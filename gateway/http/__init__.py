"""The HTTP API (docs/http-api.md). `server` runs `app`, whose endpoints use the `*_client` modules.

Start with `app`. A new endpoint also needs its role in `roles` and its answer in `answers`.

- Where are the endpoints? `ingest`, `reads`, `imports`, `deletions`, `retention`, `jobs`, `device_tokens`,
  `network`, and `health`, which has the metrics.
- What may a client do? `roles` lists it, and `auth` enforces it. What waits for an old host? `upgrade`.
- How does an endpoint get its data? `node_client`, `job_client` and `supervisor_client`.
- How do large bodies come and go? `body_reader` and `form`; `downloads`.
- Which status does an error get? `errors`. What completes the API's description? `openapi`.
- What does a chart show? `chart_builder`, from the numbers that `charts` reads.
- What else does the dashboard get? `state`, `pictures`, `thumbnails`, and `elections` through `tail`.
"""
