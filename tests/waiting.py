"""Waits for something real to happen. The limit only catches hangs: no test depends on how long it takes."""

import asyncio
import time

PATIENCE_S = 60.0
_PAUSE_S = 0.01


def until(look, pause_s: float = _PAUSE_S):
    """The first true value that `look` returns."""
    deadline_s = time.monotonic() + PATIENCE_S
    while not (found := look()):
        assert time.monotonic() < deadline_s, "the condition never held"
        time.sleep(pause_s)
    return found


async def until_async(look):
    """Like `until`, while the event loop runs."""
    async with asyncio.timeout(PATIENCE_S):
        while not (found := look()):
            await asyncio.sleep(_PAUSE_S)
    return found
