"""Finds the errors of a spec that need no network. Start with `rules`, which applies the rules in turn.

- How does checking go on after an error? `corrections`, `draft`, `partial_table`.
- Is a key known, and has its value the right type? `keys`. What did the user mean? `hints`.
- Does everything fit into the run, and which defaults does a short run get? `timing`.
- Which keys of a `[[fault]]` go together? `fault_rules`. Of a `[[client]]` or `[[change]]`? `changes`.
  Of a `[[sensor]]`? `sensor_rules`.
- What is a plain network? `plain`.
"""
