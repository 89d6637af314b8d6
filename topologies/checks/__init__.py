"""Examines a valid spec before it runs, and reports what can change or spoil its result.

Start with `diagnose`, which calls every check. A check yields `Diagnostic`s with a code from
`topologies.rules`, and a run stores them in its summary.

- What does `birdhouse check` do? `checking`; `static` with `--no-exec`.
- What does it print? `checked`, `site_wording`, `link_table`.
- Do the sensors generate what the user and the jobs expect? `workload`; `logs` for `trigger = "file"`.
- Can the links carry it? `first_hop`, `routes`, `channel_load`, `radio`.
- Can an architecture work here? `star`, `gossip_load`, `nat`.
- Where on the Earth is the site? `location`. Does the spec ask about batteries? `stated_power`.
- Does a default decide the result? `defaults`. What is assumed about TLS? `encryption`.
"""
