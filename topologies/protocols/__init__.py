"""Runs a user's protocol file as an architecture (docs/compare/own-protocol.md).

`source` finds the text, `rules` checks and compiles it, and `loading` executes it. On each device, `guard`
runs a copy of its own, and `wire` carries its messages. Afterwards, `audit` checks what it delivered.
Only `loading` executes the user's code, and nothing that opens a stored run calls it.

`collecting` turns a class from a script or a notebook into such a file. `reachable` finds the observations
that a protocol's objects refer to.
"""
