"""`birdhouse replay`: a stored run with its messages, as a page or as an export.

It combines the trace with the message log (`underlay.tracing.message_log`), which each fabric's `recording`
module writes. Start at `api`, which builds the `Story` that `model` defines.

- Where does the message log come from, and when is a run simulated again? `recording`
- How are the log and the trace read? `messages` and `history`
- How is the recording of `kv test` read? `stages`
- Which time and which entries are shown? `window` and `excerpt`
- Who voted for a leader, and how long is each replica's log? `elections` and `progress`
- Which messages belong to a move of shards, or to a job? `episodes`
- How is it written? `page` as HTML, and `exports` as text, Mermaid or Perfetto
- What does the command print without `--details`? `terminal` lays out what `essentials` chooses

In the page, `run.js` holds the data and `controls.js` handles input. `map.js`, `diagram.js` and `hosts.js`
draw the network, the sequence diagram and the table of hosts.
"""
