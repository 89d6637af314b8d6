"""The nodes with which an experiment loads, changes and measures the store (docs/failures/clients.md).

Start at `clients`.

- What do they read and write, and where? `keys`, `directory`
- Who changes the store during a run, and how does a replica start late? `operator`, `replica`
- What is traced? `events`
"""
