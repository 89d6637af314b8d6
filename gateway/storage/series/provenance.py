"""Records which imports supplied each packed reading, so that an import can be undone.

Each row has a list of import ids. An undo removes one id, and deletes the row if that was its only id. A row
that also arrived in another way, such as from a sensor, has an empty list and is permanent. The list is
stored in the row, so it cannot outlast the row or apply to another value.

`gateway.storage.retention.claims` does the same for loose readings.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace

import numpy as np

from gateway.storage.series.block import Block, Coded

IMPORTS_MAX = 100
"""A reading that is in more imports than this becomes permanent. This bounds the size of a row."""

_Imports = tuple[str, ...]


def listed_imports(import_ids: Iterable[str]) -> tuple[str, ...]:
    """Build a row's cell of `Block.imports`: the sorted, distinct ids, or none above `IMPORTS_MAX`."""
    distinct = tuple(sorted(dict.fromkeys(import_ids)))
    return distinct if len(distinct) <= IMPORTS_MAX else ()


def brought_first(rows: Block, import_id: str, stored_s: int) -> Block:
    """Set the import and the storage time of new rows. An empty `import_id` makes them permanent."""
    imports = (import_id,) if import_id else ()
    return replace(
        rows, imports=Coded.repeated(imports, len(rows)), stored_s=np.full(len(rows), stored_s, np.int64)
    )


def brought_again(rows: Block, import_id: str) -> Block:
    """Add the import to each undoable row, and return only the changed rows.

    An empty `import_id` makes the rows permanent.
    """
    changed = _where(rows, lambda imports: bool(imports) and import_id not in imports)
    if not import_id:
        return _with_changed_imports(changed, lambda _: ())
    return _with_changed_imports(changed, lambda imports: listed_imports((*imports, import_id)))


def has_import(block: Block, import_id: str) -> bool:
    return any(import_id in imports for imports in block.imports.values)


def without_import(block: Block, import_id: str) -> Block:
    """Undo an import: drop the rows that only this import supplied, and remove its id from the others."""
    kept = _where(block, lambda imports: imports != (import_id,))
    return _with_changed_imports(
        kept, lambda imports: tuple(other for other in imports if other != import_id)
    )


def _where(block: Block, test: Callable[[_Imports], bool]) -> Block:
    passes = np.array(list(map(test, block.imports.values)), np.bool_)
    return block.take(passes[block.imports.codes])


def _with_changed_imports(block: Block, change: Callable[[_Imports], _Imports]) -> Block:
    changed = Coded.of(map(change, block.imports.values))
    return replace(block, imports=Coded(changed.values, changed.codes[block.imports.codes]))
