"""A figure that pyplot manages, so that a notebook draws it and `pyplot.show` opens it."""

from __future__ import annotations

import sys
from io import BytesIO
from typing import Any

from matplotlib import pyplot, rc_context
from matplotlib.figure import Figure

from topologies.reporting.charts.images import EMBEDDED_FONTS, PRINT_DPI, save


class CellFigure(Figure):
    def savefig(self, *arguments: Any, **options: Any) -> None:
        """An edited figure gets the fonts and the resolution of one that Birdhouse saves."""
        with rc_context(EMBEDDED_FONTS | {"svg.fonttype": "none", "savefig.dpi": PRINT_DPI}):
            super().savefig(*arguments, **options)

    def _ipython_display_(self) -> None:
        """Close the figure, or one that is a cell's value would be drawn again at the end of the cell."""
        pyplot.close(self)
        image = BytesIO()
        save(self, image, salt="job", format="png", dpi=self.dpi)
        content = {"image/png": image.getvalue(), "text/plain": repr(self)}
        sys.modules["IPython.display"].display(content, raw=True)


def cell_figure(**options: Any) -> Figure:
    """Takes the arguments of `Figure`."""
    return pyplot.figure(FigureClass=CellFigure, **options)
