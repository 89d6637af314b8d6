"""The client of an import: reads and checks tables, sorts their readings, and sends them to a gateway.

Start with `files`, which runs the steps. On the gateway, `gateway.imports.server` takes over.

- Which schema does a later file of a source get? `sources`.
- Which tables are accepted? `checking`, by the rules of jobs.
- What else stops an import? `units`, `unit_clashes` and `capacity` (retention's limits).
- Was the file imported under other names or times? `repeats` and `uncatalogued`, using `samples`.
- Which device does a dated file or a sheet continue? `earlier_devices`.
- Which rows keep their error codes? `stored_codes`.
- How does a row become observations? `tables` defines it, with `event_times` and `remainders`.
- Where is the fast path? `usual_rows` builds `columns`, with `payloads` and `placeholders`.
- Which readings are the same? `copies`, by the rule in `gateway.storage.identity`.
- Do overlapping downloads agree? `downloads`.
- How are they sent? `sorting`, then `bodies`, then `upload`.
- What does the user get? `results`. `history` lists and undoes imports.
"""
