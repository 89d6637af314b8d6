"""Fits the timers of an experiment to its network.

- Which timeouts follow the network? `pace` and `storage_timing`. How long are idle timers? `idle`.
- When does a sleeper wake, give up and retry? `sleep`. Does it switch its modem off? `modems`.
- For which of several media are they planned, and which radios does a sleeper start? `media`.
- Which backup links must they suit? `detours`. Which degraded ones? `degrades`.
- Whose timers drift? `crystals`. How much may Mininet slow the time? `dilation_factors`.
"""
