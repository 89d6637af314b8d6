"""Counts the lines that code executes, so that tests can hold its growth without measuring time."""

import sys
from collections.abc import Callable


def steps(call: Callable[[], object], *folders: str) -> int:
    """The lines that `call` executes in files whose path contains one of `folders`."""
    count = 0

    def on_line(_frame, event, _argument):
        nonlocal count
        count += event == "line"
        return on_line

    def on_call(frame, _event, _argument):
        return on_line if any(folder in frame.f_code.co_filename for folder in folders) else None

    before = sys.gettrace()
    sys.settrace(on_call)
    try:
        call()
    finally:
        sys.settrace(before)
    return count
