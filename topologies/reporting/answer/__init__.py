"""The answer to a run or a comparison: the sentences above its table.

Start with `decision`, which decides what matters most. `sentences` puts that into words, with `phrases`.

- Where is a clause worded? What went wrong: `harms`; who won: `result`; what the rate hides: `weak_spots`
- Which failure hurts most? `failures`. What did faults do to the store? `store`. What is the trend? `sweep`
- What is compared? `topologies.ranking`; for the store, `clients`; for requests, `viewers`
- Which reason for misses stands for several runs? `main_reasons`
- Which figures rank a comparison? `contest`. What does a tie cost? `price`
- When is a comparison unfair or uncertain? `scope`. Who competes on a LoRaWAN site? `lorawan`
- What do finished observations hide, and who did less work? `finishing`
"""
