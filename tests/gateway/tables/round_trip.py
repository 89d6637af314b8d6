"""Holds every table case to one law: its saved schema gives the same records as its detection."""

from gateway.tables.columns.views import as_rows
from gateway.tables.opening.blocks import BLOCK_BYTES, blocks
from gateway.tables.options import TableOptions
from gateway.tables.parsing.rows import Reading, readings
from gateway.tables.schema_saving import schemas_of
from gateway.tables.selection import layouts_for
from underlay.errors import InputError


def checked_layouts(paths, options, kind="", missed="add-or-stop"):
    """`layouts_for`. The law is checked for small files that have one schema."""
    layouts = layouts_for(paths, options, kind, missed)
    if any(path.stat().st_size > BLOCK_BYTES for path in paths):
        return layouts
    schemas = schemas_of(dict(zip(paths, layouts, strict=True)), options)
    changes_columns = any(
        -1 in places or width != len(places) for layout in layouts for _, width, places in layout.sections
    )
    if len(schemas) == 1 and not changes_columns:
        try:
            pinned = layouts_for(paths, TableOptions(schema=schemas[0][0].toml()), kind, missed)
        except InputError as error:  # it must not pass for the error that a case expects
            raise AssertionError(error) from error
        expected, actual = (list(map(_records, paths, version)) for version in (layouts, pinned))
        assert actual == expected, f"{actual!s:.400} != {expected!s:.400}"
    return layouts


def _records(path, layout):
    records, bad = [], []
    for view in [layout, as_rows(layout)] if layout.shape == "events" else [layout]:
        rows = readings(view, blocks(path, view), Reading, lambda line, _: bad.append(line))
        records += [repr((*row[:-1], row.value, sorted(row.fields.items()))) for row in rows]
    return records + bad
