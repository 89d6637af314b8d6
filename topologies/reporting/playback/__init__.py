"""The report's playback: the architectures side by side, on one time line (docs/compare/playback.md).

It is computed from the traces, so it needs no record of its own, and works for the runs of any release.
The page holds a fixed number of *frames*, however long the run is.

- Which runs are shown, and what does the page get? `section`
- What is taken from a trace, and when is it read? `excerpts` and `frames`
- When is each frame, and where is time stretched? `axis`
- What waits at each frame, what is the rate so far, and why? `backlog`
- At which frame does it open? `opening`
- Which hops carry readings? `traffic`
- What does the time line show? `strip`

`playback.js` turns the data into frames for `gateway/dashboard/pane.js`, which draws them.
"""
