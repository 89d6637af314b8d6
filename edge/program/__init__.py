"""Lets a user's programs carry the observations (docs/failures/own-program.md).

sensors -> node -> input binding -> source program ... sink program -> output binding -> node -> sink

Start at `node`.

- What does a program read, and what may it print? `standard_input`, `standard_output`
- Which observation does a printed id stand for? `originals`
- What is traced? `events`
"""
