"""`compare --tune`: how do the architectures compare after trying a few other settings for each?

- What would each architecture's advocate try? `configurations`. When can it matter? `needs`
- Which of that may be changed in this spec, and by which keys? `candidates`
- In which order is it tried? `choosing`. When is a change kept? `judging`
- Which seeds are used, and what is stored? `study`. The headline and the table: `wording`
"""
