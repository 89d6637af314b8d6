"""The ledger: what became of every observation that the spec schedules, and why (docs/failures/why.md).

A *pair* is one observation and one subscriber. Each pair has one *fate*, such as on time, late or lost. A
pair that is not on time is a *miss*, and a *finding* says why. Similar findings are grouped into *reasons*.
Drops are recorded where they happen, but the cause of a delay is inferred: each candidate *claims* the
seconds that it accounts for, and the largest claim wins.

Start at `analysis`, which builds all parts. `accounts` gives each pair its fate, and `totals` is what the
summary stores.

- Why did a pair never arrive? `undelivered`. Is it lost or still held, and where? `loss_location`.
- What made it late? `journeys` weighs the claims of the network (`obstacles`) and of the protocol
  (`architectures`). `sleep` adds a sleeper's wait, and `flows` has the source's other observations.
- Did it wait behind pictures? `pictures_ahead`.
- Which outage blocked it? `blockages`. Which hop lost its frames, and why? `frame_loss`.
- Was a gateway down when the others missed its frame? `gateway_outages`.
- Which route replaced a broken one? `detours`. Was it that detour which held the pair up? `rerouting`.
- Which outages does it count for, besides those of its reason? `blame`.
- Which faults are behind an outage? `outage_origins`.
- Which hosts and hops did it need? `routes`, from the paths in `reachability`.
- Which of them were down? `outage_index`. Which were saturated? `resources`, `airtime_budget`, `rate_limits`.
- Which keys of the spec would relieve them? `spec_keys`. Which links carried the pings of MQTT? `pings`.
- Would a backlog keep growing in a longer run? `backlog`, with `demand` and `bunching`.
- When did storage stall? `stalls`. Why? `storage`, which asks `replication` why the store could make no
  progress, and `slow_store` why it was slow. Which group held the keys? `ownership`.
- Did a pause of the emulating machine cause it? `machine`.
- How is a cause worded and ranked? `causes`, `mechanisms` and `reasons`.
- Which option might help? `hints`. Is the loss only a profile's assumption? `profile_loss`.
"""
