"""`birdhouse kv test`: runs a user's store, as real processes, in a simulated network with faults.

Start at `runner`, which takes `settings` and returns `results`.

- How do real processes join the simulation? `cluster`, in which `servers` stand for them.
- Who starts and ends a process? `process` and `keeper`. What does it read and print? `protocol`.
- Which faults are injected? `stages`. Which calls are made? `clients`.
- How are random cuts chosen? `nemesis` watches the `traffic`, and sets the `switch`.
- How many clusters run side by side? `machine`. Who stops them? `fleet`.
- Does the store answer? `progress`. Are its answers right? `judging`. Did it start empty? `leftovers`.
- How is a violation shown? `evidence`.
"""
