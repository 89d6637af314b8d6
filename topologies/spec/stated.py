"""Marks a value that the reader chose, so that later steps can tell it from one that the user stated."""

from __future__ import annotations


class DefaultArchitectures(tuple[str, ...]):
    """What `architectures` reads as if neither the spec nor the caller names any.

    It equals the plain tuple. A list that replaces it, as in a comparison, counts as stated.
    """

    __slots__ = ()


class ExistingEnds(tuple[str, str]):
    """The ends in an override such as `link.h1-s1.delay_ms`. It changes a link, and must not add one."""

    __slots__ = ()
