"""Stored series, packed or not.

A *series* is the observations of one device and kind: a sorted map from their keys to their encodings. An
entry is either *loose*, as a key of the store, or *packed*, as a row of a block. A block is an ordinary value
in the device's slot, so one transaction can move entries between the two forms.

Two rules hold for every series. The ranges of its blocks do not overlap, although loose keys may lie within
them. And if a client writes a key that is also packed, the loose value counts.

`block` has the columns, and `codec` and `keys` their stored form. `reader` hides the difference between the
two forms, `values` says what the rows mean, and `editing` changes blocks. Only `keys`, `shapes` and `reader`
can be imported without NumPy, which experiments do not load.

`provenance` records which imports brought a row, and so which rows an undo may remove. `ends` finds where a
series ends, and `listing` which series exist.
"""

from underlay.errors import BirdhouseError


class DamagedBlock(BirdhouseError):
    """A client has overwritten a block, or a later release wrote it."""
