"""Uploads are timed by their progress, and share a memory budget only when they are complete."""

import asyncio
import selectors
from contextlib import closing

import pytest

from underlay.hosting import uploads
from underlay.hosting.uploads import SMALL_BYTES, NoSpace, Stalled, TooLarge, Uploads

LIMIT = 16 << 20


class SkippingSelector(selectors.SelectSelector):
    """Advances a virtual clock instead of waiting."""

    now_s = 0.0

    def select(self, timeout=None):
        assert timeout is not None, "all tasks wait for each other"
        self.now_s += timeout
        return []


def in_virtual_time(coroutine):
    """The coroutine's result, and the virtual time that it took."""
    selector = SkippingSelector()
    with closing(asyncio.SelectorEventLoop(selector)) as loop:
        loop.time = lambda: selector.now_s
        result = loop.run_until_complete(coroutine)
        loop.run_until_complete(loop.shutdown_asyncgens())
    return result, selector.now_s


async def upload(receiver, steps, hold_s=0):
    """Send each step's bytes after its pause. Returns the size and time of the body, or the error's type."""

    async def chunks():
        for pause_s, size_bytes in steps:
            await asyncio.sleep(pause_s)
            yield bytes(size_bytes)

    try:
        async with receiver.receive(chunks(), LIMIT) as body:
            received_s = asyncio.get_running_loop().time()
            await asyncio.sleep(hold_s)
            return len(body), received_s
    except uploads.UploadError as error:
        return type(error)


@pytest.mark.parametrize(
    ("steps", "result", "end_s"),
    [
        pytest.param([(1, 1000)] * 3000, (3_000_000, 3000), 3000, id="3 MB over GPRS"),
        pytest.param([(80, 16_384)] * 10, (163_840, 800), 800, id="whole TLS records at the lowest rate"),
        pytest.param([(0, 5_000_000), (9999, 1)], Stalled, 120, id="a fast start earns no extra time"),
        pytest.param([(50, 200)] * 99, Stalled, 122, id="a trickle"),
        pytest.param([(0, LIMIT)], (LIMIT, 0), 0, id="at the limit"),
        pytest.param([(0, LIMIT), (0, 1), (9, 1)], TooLarge, 0, id="above the limit"),
    ],
)
def test_an_upload_ends_by_its_progress(tmp_path, steps, result, end_s):
    assert in_virtual_time(upload(Uploads(tmp_path), steps)) == (result, end_s)
    assert not list(tmp_path.iterdir())


def test_complete_bodies_take_turns_and_neither_small_nor_stalled_ones_are_in_the_way(tmp_path):
    async def clients():
        receiver = Uploads(tmp_path, memory_bytes_max=200_000)
        stalled = upload(receiver, [(0, 900_000), (9999, 1)])
        sizes = (100_000, 100_000, 300_000, 100_000, SMALL_BYTES)
        others = [upload(receiver, [(at_s, size)], hold_s=500) for at_s, size in enumerate(sizes, 1)]
        return await asyncio.gather(stalled, *others)

    (stalled, *others), _ = in_virtual_time(clients())
    assert stalled is Stalled
    assert [received_s for _, received_s in others] == [1, 2, 502, 1002, 5]


def test_only_large_bodies_need_disk_space(tmp_path):
    full = Uploads(tmp_path, free_bytes_min=1 << 62)
    assert in_virtual_time(upload(full, [(0, SMALL_BYTES)]))[0] == (SMALL_BYTES, 0)
    assert in_virtual_time(upload(full, [(0, SMALL_BYTES + 1)]))[0] is NoSpace
