"""The dashboard's static files, which `gateway.ingest.http` serves (docs/reference/http-api.md).

They are plain ES modules with no build step and no external resources. Start at `app.js`, which passes the
state from `api.js` to each part of `index.html`.

- The network: `map.js`, with `layout.js`, `link-paths.js` and `map-labels.js`. `panel.js` shows the chosen
  device or link, with the form of `sensor-fault.js`
- `up --compare`: `comparison.js` gives the state to `pane.js`, which the report uses too
- The speed of a live simulation: `pace.js`. The observations per second: `rate.js`
- What is broken: `trouble.js` and `dead-letters.js`. Before any reading: `first-reading.js`
- All devices: `tiles.js`. One device: `device.js`
- Its charts: `readings.js` lists the series, and `series-card.js` shows one. `chart-data.js` loads its chart,
  `chart-lines.js` decides where its lines end, and `chart.js` draws it, with `chart-axes.js` and
  `chart-cursor.js`. `range.js` reads the range from the address, and `range-form.js` changes it
- Pictures: `gallery.js` shows one day, `days.js` finds the days, and `thumbnail.js` and `viewer.js` show one
- Storage, routes and destinations: `tables.js`, `health.js` and `elections.js`
- Jobs and events: `jobs.js` with `job-form.js`, and `log.js`
- Shared: `dom.js`, `format.js`, `token.js`, `names.js` for the devices' names as the user wrote them, and
  `armed.js` for buttons that ask for confirmation
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

import msgspec

CONTENT_SECURITY_POLICY = (
    "default-src 'self'; img-src 'self' blob:; frame-ancestors 'none'; base-uri 'none'; form-action 'self'"
)
"""The header to send with the page."""

_TYPES = {
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".svg": "image/svg+xml",
}


class PageFile(msgspec.Struct, frozen=True):
    """One file of the page."""

    media_type: str
    body: bytes


def page_files() -> Mapping[str, PageFile]:
    """Return the files to serve, by name. They belong in one folder, with `index.html` as its index.

    >>> sorted(page_files())[:2]
    ['api.js', 'app.js']
    """
    folder = Path(__file__).parent
    paths = sorted(path for path in folder.iterdir() if path.suffix in _TYPES)
    return {path.name: PageFile(_TYPES[path.suffix], path.read_bytes()) for path in paths}
