"""`birdhouse replay`: a stored run with its messages, as a page or as an export.

`recording` provides the message log, `messages` and `history` read it and the trace, and `excerpt` chooses
and bounds what is shown. `api` combines them into a `Replay`, which `page` and `exports` write.
"""
