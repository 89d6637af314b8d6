"""Specs: their keys, their reader, network shapes and hardware profiles.

Start with `model`, which has the keys, and `reader`, which turns TOML into a `Spec`.
`topologies.spec_source` also takes dicts. `topologies.network` builds the network of a spec.

- Where is a key declared? `model` or `tables`, with the shared types in `values`.
- Which architectures exist, with which options? `options`, `architectures`, `variants`.
- Which of them are compared by default? `contenders`.
- Why is a spec refused? `validation`, `limits`.
- How long is a run without `duration_s`? `length`. What follows from a camera's log? `sensor_logs`.
- What may `--set` abbreviate? `shorthands`. Text such as "10m" is read by `underlay.durations`.
- Which devices and edges does a network have? `shapes`, `named_shapes` or `files` make a `layout`.
  `shape_base` attaches its sink, and `graph` analyses it.
- Which devices and which hub does a `custom` network have? `own_names`.
- Why does a job accept a name as the spec has it? `job_names`.
- What are the figures of a link, radio, board or disk? `profiles`. Where is the sun? `sun`.
- Which code does a spec execute? `code`.
- Which files does it name? `inputs`. `text_files` opens them, and `network_copy` keeps one with a run.
- Why does the order of tables not matter? `order`.
- How does a stored spec open, and which model made it? `stored`. Which keys are gone? `retired`.
- What do editors get? `schema`.
"""
