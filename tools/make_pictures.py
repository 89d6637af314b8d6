"""Makes the pictures of README.md and the manual: `python -m tools.make_pictures [NAME ...]`.

The specs are the manual's own. All pictures but `truth`, `tutorial-network` and `woodland-map` need Chromium.
The pictures of docs/start/course.md come from `tools.make_course`, and the GIF from `tools.make_animation`.
The first program in docs/start/python.md writes `study.svg`.
"""

from __future__ import annotations

import sys
from base64 import b64encode
from collections.abc import Iterator
from contextlib import closing, contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from tempfile import TemporaryDirectory

import httpx
from PIL import Image

import birdhouse
from tests.docs.manual import ROOT, blocks
from tests.gateway.dashboard.devtools import Browser
from tests.gateway.dashboard.page import ELECTIONS, LEADERS, LIVE, THUMBNAILS
from tests.gateway.ingest.http.hosting import document
from tests.gateway.service.served import served
from tests.topologies.running.live_simulation import up
from tests.topologies.running.live_system import COMMAND, output
from tests.waiting import until

FOLDER = ROOT / "docs" / "pictures"
BYTES_MAX = 80_000
COLOURS = 192
TUTORIAL = "docs/start/tutorial.md"


def report(shot: Path) -> None:
    """The top of the report on the demo's comparison, in the simulation."""
    birdhouse.compare(fabric="simulation", out=shot.parent / "demo")
    with _window((shot.parent / "demo" / "report.html").as_uri(), shot, 1200, 900) as browser:
        browser.wait("document.querySelector('.pane[data-name]')")


def replay(shot: Path) -> None:
    """The election after a leader's crash."""
    with _window(
        _replay_page("docs/failures/why.md", "election.toml", shot.parent), shot, 1200, 760
    ) as browser:
        browser.wait("document.querySelector('#clock').value")
        browser.click("#list li:last-child .vote")


def dashboard(shot: Path) -> None:
    """The tutorial's live network after the crash of store1."""
    spec = _saved(TUTORIAL, "live.toml", shot.parent).read_text(encoding="utf-8")
    with (
        up(shot.parent, f'name = "live"\n{spec}', "--architecture", "star") as network,
        _window(network.url, shot, 1200, 820) as browser,
    ):
        browser.wait(f"{LIVE} && {LEADERS}.some((label) => label.startsWith('store1,'))")
        network.command("fault", "crash", "store1").check_returncode()
        browser.wait(f"{ELECTIONS}.some((line) => line.includes('after store1'))")
        browser.value("new Promise((resolve) => setTimeout(resolve, 3000))")  # until the rates have settled


def greenhouse(shot: Path) -> None:
    """The README's greenhouse as a live comparison, while its hub is down."""
    spec = _saved("README.md", "greenhouse.toml", shot.parent).read_text(encoding="utf-8")
    with (
        up(shot.parent, f'name = "greenhouse"\n{spec}', "--compare", "--speed", "200") as network,
        _window(network.url, shot, 1200, 680) as browser,
    ):
        until(lambda: network.state()["now"] > 4700, 0.1)
        browser.click("#pause")
        browser.wait('document.querySelector("#achieved").textContent === "paused"')


def gallery(shot: Path) -> None:
    """A day of one camera in `birdhouse serve`, with the bundled photographs."""
    files = sorted((ROOT / "edge" / "data" / "photographs").glob("*.jpg"))[:12]
    morning = datetime.now(UTC).replace(hour=6, minute=12, second=0) - timedelta(days=1)
    batch = []
    for number, file in enumerate(files):
        taken_s = morning.timestamp() + 2837 * number
        payload = b64encode(file.read_bytes()).decode()
        batch.append(document(number, "feeder", kind="photograph", t_event=taken_s, payload=payload))
    with served(shot.parent / "garden", "--replicas", "1") as service:
        with httpx.Client(base_url=service.url, headers=service.bearer()) as http:
            until(lambda: http.post("/api/v1/observations", json=batch).is_success)
        with _window(service.link("read"), shot, 1200, 590) as browser:
            browser.call("Emulation.setTimezoneOverride", timezoneId="UTC")
            browser.wait(LIVE)
            browser.value("location.hash = 'device=feeder'")
            browser.wait(
                f"{THUMBNAILS}.filter((image) => image.closest('#pictures')).length === {len(files)}"
            )


def tutorial_network(shot: Path) -> None:
    output(*COMMAND, "check", str(_saved(TUTORIAL, "yard.toml", shot.parent)), "--plot", str(shot))
    with Image.open(shot) as picture:
        picture.thumbnail((640, 640))
        picture.save(shot)


def tutorial_replay(shot: Path) -> None:
    """The late observation that the tutorial follows."""
    page = _replay_page(TUTORIAL, "broken.toml", shot.parent, observation="cam3:15")
    with _window(page, shot, 1200, 860) as browser:
        browser.wait("document.querySelector('#clock').value")


def woodland_map(shot: Path) -> None:
    birdhouse.check(ROOT / "examples" / "woodland.toml", map_file=shot)


def truth(shot: Path) -> None:
    spec = _saved("docs/data/own-sensors.md", "greenhouse.toml", shot.parent)
    run = birdhouse.run(spec, fabric="simulation", report=False, out=shot.parent / "run")
    birdhouse.query(ROOT / "examples/mean_and_median.py", run.folder, truth=True).plot(
        shot, ["mean", "median"]
    )


PICTURES = {
    make.__name__.replace("_", "-"): make
    for make in (
        report, replay, dashboard, greenhouse, gallery, tutorial_network, tutorial_replay, woodland_map, truth
    )
}  # fmt: skip


def main(names: list[str]) -> None:
    if not set(names) <= set(PICTURES):
        raise SystemExit(f"the pictures are: {', '.join(PICTURES)}")
    for name in names or PICTURES:
        suffix = ".jpg" if name == "gallery" else ".png"
        with TemporaryDirectory() as folder:
            shot = Path(folder, "shot.png")
            PICTURES[name](shot)
            small = _compressed(shot, suffix)
        if len(small) > BYTES_MAX:
            raise SystemExit(f"{name} has {len(small)} bytes, and the limit is {BYTES_MAX}")
        (FOLDER / f"{name}{suffix}").write_bytes(small)
        print(f"{name}: {len(small)} bytes")


def _saved(page: str, file: str, folder: Path) -> Path:
    """Save a file that the page tells its reader to save."""
    (block,) = (block for block in blocks(page) if block.file == file)
    (folder / file).write_text(block.text, encoding="utf-8")
    return folder / file


def _replay_page(page: str, spec: str, folder: Path, observation: str | None = None) -> str:
    birdhouse.run(_saved(page, spec, folder), "star", fabric="simulation", report=False, out=folder / "run")
    return birdhouse.replay(folder / "run", observation=observation).write(folder / "replay.html").as_uri()


@contextmanager
def _window(address: str, shot: Path, width: int, height: int) -> Iterator[Browser]:
    """Open a page. At the end of the block, save its top left corner as `shot`."""
    with closing(Browser(shot.parent)) as browser:
        browser.look_like(width, height, prefers_color_scheme="light")
        browser.open(address)
        browser.wait(f"location.href.startsWith({address!r}) && document.readyState === 'complete'")
        yield browser
        browser.picture(shot)
    with Image.open(shot) as page:
        page.crop((0, 0, width, height)).save(shot)


def _compressed(shot: Path, suffix: str) -> bytes:
    target = shot.with_suffix(suffix)
    with Image.open(shot) as original:
        picture = original.convert("RGB")
    if suffix == ".jpg":
        picture.save(target, quality=65, optimize=True)
    else:
        picture.quantize(COLOURS, Image.Quantize.MAXCOVERAGE, dither=Image.Dither.NONE).save(
            target, optimize=True
        )
    return target.read_bytes()


if __name__ == "__main__":
    main(sys.argv[1:])
