"""Finds runs of equal rows in columns."""

from __future__ import annotations

from typing import Any

import numpy as np
from numpy.typing import NDArray

from gateway.mapreduce.columnar.batch import Integers, Mask


def starts_run(*columns: NDArray[Any]) -> Mask:
    """Whether each row differs from the one above it in any column. True for the first row."""
    starts = np.ones(len(columns[0]), bool)
    starts[1:] = np.any([column[1:] != column[:-1] for column in columns], axis=0)
    return starts


def first_of_run(*columns: NDArray[Any]) -> Integers:
    """For each row, the position at which its run starts.

    >>> first_of_run(np.array([7, 7, 3, 3, 7])).tolist()
    [0, 0, 2, 2, 4]
    """
    starts = starts_run(*columns)
    return np.maximum.accumulate(np.arange(len(starts)) * starts)
