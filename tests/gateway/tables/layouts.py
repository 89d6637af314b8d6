"""Detects the layout of a single table."""

from gateway.tables.series import layouts_of


def layout_of(path, options):
    (layout,) = layouts_of([path], options)
    return layout
