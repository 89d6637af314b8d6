"""Lets a user's programs carry the observations (docs/guides/own-program.md).

sensors -> node -> input binding -> source program ... sink program -> output binding -> node -> sink
"""
