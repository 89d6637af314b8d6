"""Finds the layout of a table. Start with `detection`.

- How is one file examined for thousands? `styles`.
- What is the format? `sniffing`. Where is the header? `header_search`, `header_rows` and `headers`.
- Where is the header of a table of links, sites or receptions? `named_header`.
- How are numbers and times written? `notations` combines the evidence of all files.
- Do only some times have a zone? `mixed_zones`. Which zones do they have? `time_zones`.
- Which rows are not records? `skipped_rows`. What lies beyond the sample? `distinct`.
- What if there are no times? `untimed` and `totals`.
- What if the user gives a schema? `schema_layouts`.
- How is a logger's export recognised? `known_formats`, which are `partial_schemas` in the folder `known/`.
"""
