"""Validates the blocks in which an import sends its usual readings, without visiting each row.

A block holds only readings that take their usual key, `Observation.key`, and repeat no earlier row of their
file. Any other reading is sent as an `Imported`. Each check returns the problem, or an empty string.

A payload's *shape* is the bytes before and after its number (`gateway.storage.series.shapes`).
"""

from __future__ import annotations

import numpy as np

from gateway.storage.import_records.readings import BLOCK_READINGS_MAX, BLOCKS_MAX, storage_problem
from gateway.storage.series import DamagedBlock
from gateway.storage.series.block import ENTRY_BYTES_MAX, Block
from gateway.storage.series.codec import LOOSE_BYTES_MAX, decode_block
from gateway.storage.series.keys import BlockKey
from gateway.storage.series.shapes import split_payload
from kv.limits import INLINE_BYTES_MAX


def request_problem(blocks: dict[bytes, bytes]) -> str:
    """Why the store cannot take these encoded blocks, or an empty string."""
    rows = sum(summary.rows for summary in map(BlockKey.parse, blocks) if summary)
    if len(blocks) > BLOCKS_MAX or rows > BLOCK_READINGS_MAX:
        return f"a request may have at most {BLOCKS_MAX} blocks and {BLOCK_READINGS_MAX} readings"
    for number, (key, value) in enumerate(blocks.items()):
        problem = block_problem(key, value)
        if problem:
            return f"block {number}: {problem}"
    return ""


def block_problem(key: bytes, value: bytes) -> str:
    if len(value) > INLINE_BYTES_MAX:
        return f"it has {len(value)} bytes and the limit is {INLINE_BYTES_MAX}"
    try:
        block = decode_block(key, value)
    except DamagedBlock:
        return "it is damaged, or from a later release"
    return _size_problem(block) or _payload_problem(block) or _range_problem(block) or _key_problem(block)


def _size_problem(block: Block) -> str:
    sizes_bytes = block.sizes_bytes()
    largest_value_bytes = sizes_bytes.max() - len(block.key(0))
    if largest_value_bytes > ENTRY_BYTES_MAX or sizes_bytes.sum() > LOOSE_BYTES_MAX:
        return f"a reading may have at most {ENTRY_BYTES_MAX} bytes, and all together {LOOSE_BYTES_MAX}"
    return ""


def _payload_problem(block: Block) -> str:
    """Check that each row's number matches its payload, because readers use the number without decoding."""
    shapes = block.shape.values
    rows_per_shape = np.bincount(block.shape.codes)
    if not rows_per_shape.all():
        return "a shape is unused"
    for shape in shapes:
        split_again, _ = split_payload(shape.payload(0.0))
        if split_again != shape:
            return "a payload is not split at its number"
    types = np.array([shape.number_type for shape in shapes])
    integers = block.number[(types == "int")[block.shape.codes]]
    # A row whose shape has no number must have 0 in this column.
    unused = block.number[(types == "")[block.shape.codes]]
    are_exact_as_doubles = (np.abs(block.number) <= 2**53).all()
    if not are_exact_as_doubles or (integers != np.rint(integers)).any() or unused.any():
        return "a number does not fit its payload"
    return ""


def _range_problem(block: Block) -> str:
    # If the rows with each column's lowest and highest value are valid, so are all others.
    columns = block.t_event, block.t_gen, block.sequence
    extremes = np.array([(column.argmin(), column.argmax()) for column in columns])  # they find NaN too
    for observation in block.take(np.unique(extremes)).observations():
        problem = storage_problem(observation)
        if problem:
            return problem
    return ""


def _key_problem(block: Block) -> str:
    if block.suffix.values != [b""] or np.signbit(block.t_event).any():
        return "a reading is not at its usual key"
    time_steps = np.diff(block.times_ms())
    sequence_steps = np.diff(block.sequence)
    # Times must not decrease. Within one millisecond, the sequence numbers must increase.
    if (time_steps < 0).any() or (sequence_steps[time_steps == 0] <= 0).any():
        return "its keys are not distinct and in order"
    return ""
