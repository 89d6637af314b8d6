"""Makes the README's animation from the playback of a real run: `python -m tools.make_animation`.

The run is the demo's comparison. It needs Chromium.
"""

from __future__ import annotations

from base64 import b64decode
from contextlib import closing
from io import BytesIO
from pathlib import Path
from tempfile import TemporaryDirectory

from PIL import Image

import birdhouse
from tests.docs.manual import ROOT
from tests.gateway.dashboard.devtools import Browser
from topologies.reporting.playback.axis import STEPS

TARGET = ROOT / "docs" / "pictures" / "playback.gif"
BYTES_MAX = 1_000_000
FRAMES_APART = 5
FRAME_MS = 200
HOLD_MS = 2500
COLOURS = 64
_SLIDER = "document.querySelector('#playback input')"
_BOX = """(() => {
    const boxOf = (selector) => document.querySelector(selector).getBoundingClientRect();
    const [top, end] = ["#playback", "#playback .strip"].map(boxOf);
    const [width, height] = [top.width + 16, end.bottom - top.y];
    return { x: top.x - 8, y: top.y + scrollY, width, height, scale: 1 };
})()"""


def screenshots(report: Path) -> list[Image.Image]:
    """They begin where the report opens, so that a viewer who sees only the first gets the point."""
    with closing(Browser(report.parent)) as browser:
        browser.look_like(1040, 1200, prefers_color_scheme="light")
        browser.open(report.as_uri())
        browser.wait("document.querySelector('.pane[data-name]')")
        browser.value("document.querySelector('#playback button').remove()")  # A picture has no button.
        box = browser.value(_BOX)
        opening = browser.value(f"{_SLIDER}.valueAsNumber")
        pictures = []
        for step in range(0, STEPS, FRAMES_APART):
            frame = (opening + step) % STEPS
            browser.value(f"{_SLIDER}.value = {frame}; {_SLIDER}.dispatchEvent(new Event('input'))")
            shot = browser.call("Page.captureScreenshot", clip=box)
            pictures.append(Image.open(BytesIO(b64decode(shot["data"]))).convert("RGB"))
    return pictures


def main() -> None:
    with TemporaryDirectory() as folder:
        comparison = birdhouse.compare(fabric="simulation", out=Path(folder, "demo"))
        pictures = screenshots(comparison.folder / "report.html")
    # With one palette, each frame needs only the pixels that have changed.
    palette = pictures[0].quantize(COLOURS, Image.Quantize.MAXCOVERAGE)
    first, *others = (picture.quantize(palette=palette, dither=Image.Dither.NONE) for picture in pictures)
    animation = BytesIO()
    durations_ms = [HOLD_MS] + [FRAME_MS] * len(others)
    first.save(
        animation, "GIF", save_all=True, append_images=others, duration=durations_ms, loop=0, optimize=True
    )
    if animation.tell() > BYTES_MAX:
        raise SystemExit(f"the animation has {animation.tell():,} bytes, which is over {BYTES_MAX:,}")
    TARGET.write_bytes(animation.getvalue())
    print(f"{TARGET}: {animation.tell():,} bytes")


if __name__ == "__main__":
    main()
