"""A reducer gets exactly one complete copy of each map task's output."""

from random import Random
from unittest.mock import Mock

import pytest

from gateway.mapreduce.compute.scratch import MemoryScratch
from gateway.mapreduce.engine.messages import Attempt, OutputLocation, Piece
from gateway.mapreduce.engine.shuffle import Fetcher

FIRST = OutputLocation(0, "a/worker", Attempt("job", "map", 0, 1), size_bytes=4)
RERUN = OutputLocation(0, "b/worker", Attempt("job", "map", 0, 2), size_bytes=4)


class Reducer:
    """A fetcher that has been told of the first attempt's output."""

    def __init__(self, address="c/worker"):
        self.ctx = Mock(rng=Random(0))
        self.scratch = MemoryScratch()
        self.has_output = Mock(return_value=True)
        self.unreachable = Mock()
        attempt = Attempt("job", "reduce", 0, 3)
        self.fetcher = Fetcher(attempt, address, self.scratch, self.has_output, self.unreachable)
        self.fetcher.on_places(self.ctx, (FIRST,))

    @property
    def request(self):
        return self.ctx.send.call_args.args[1]

    def serve(self, output):
        """Answer the latest request with two bytes."""
        data = output[self.request.offset :][:2]
        self.fetcher.on_piece(self.ctx, Piece(self.request.number, data, len(output)))

    def copies(self):
        return [self.scratch.files[name] for name in self.fetcher.runs]


def test_a_copy_never_mixes_two_attempts():
    reducer = Reducer()
    reducer.serve(b"abcd")
    late = Piece(reducer.request.number, b"cd", 4)
    reducer.fetcher.on_places(reducer.ctx, (RERUN,))
    reducer.fetcher.on_piece(reducer.ctx, late)
    reducer.serve(b"WXYZ")
    assert not reducer.fetcher.has(1)
    reducer.serve(b"WXYZ")
    assert reducer.copies() == [b"WXYZ"]


def test_a_piece_that_was_requested_twice_is_stored_once():
    reducer = Reducer()
    late = Piece(reducer.request.number, b"ab", 6)
    reducer.fetcher.on_timeout(reducer.ctx, late.number)
    reducer.serve(b"abcdef")
    reducer.fetcher.on_piece(reducer.ctx, late)
    reducer.serve(b"abcdef")
    reducer.serve(b"abcdef")
    assert reducer.copies() == [b"abcdef"]
    assert reducer.fetcher.fetched_bytes == 6


@pytest.mark.parametrize("is_local", [False, True])
def test_a_lost_output_is_not_taken_for_an_empty_one(is_local):
    if is_local:
        reducer = Reducer(FIRST.worker)
        reducer.has_output.return_value = False
        reducer.fetcher.forget(reducer.ctx, FIRST.attempt)
    else:
        reducer = Reducer()
        reducer.fetcher.on_piece(reducer.ctx, Piece(reducer.request.number, b"", -1))
    assert not reducer.fetcher.has(1)
    assert reducer.fetcher.missing == {0: FIRST}
    reducer.unreachable.assert_called_once_with(reducer.ctx, FIRST)
