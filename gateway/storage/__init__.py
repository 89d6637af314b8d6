"""Stored data: its form in the key-value store, and how it is read, packed and removed.

The life of a stored reading:

- Which forms can it have? `series`. Who moves it from its own key into a block? `packing`.
- Who removes it? `retention` by age or size, and `deletion` on request.
- What is kept about the file that it came from? `import_records`.
- Which pictures has `birdhouse send` delivered? `receipts`. Which were posted by a camera? `picture_search`.

Access to the store:

- How are dependent commands written? Start with `script`.
- How is an observation read? `reader`. `large_observations` handles those that need several commands.
- How are keys found in all slots? `slots`.
- When are two observations one record? `identity`, with `instants`.
- Is the store available? `monitor`.
"""
