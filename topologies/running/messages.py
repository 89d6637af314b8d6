"""What a run says while it goes on."""

PROGRESS = ("dilation ", "starting again")
"""Messages that begin so concern one run, and are shown even if an earlier run had the same."""
