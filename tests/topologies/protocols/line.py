"""A line of three birdhouses on perfect links, and protocols that differ from the flood in one place."""

from pathlib import Path

import birdhouse
from topologies import examples_folder

FLOOD = (examples_folder() / "flooding.py").read_text(encoding="utf-8")
SPEC = {
    "duration_s": 16,
    "warmup_s": 2,
    "deadline_s": 4,
    "network": {"shape": "line", "birdhouses": 3, "relays": 0},
    "links": {"radio": {"profile": "ethernet-100m"}},
    "fabric": {"default": "simulation"},
}
"""The sink, the hub, cam1, cam2, cam3. Each birdhouse makes 10 observations that count."""


def changed(*pairs: str) -> str:
    text = FLOOD
    for old, new in zip(pairs[::2], pairs[1::2], strict=True):
        assert text.count(old) == 1, old
        text = text.replace(old, new)
    return text


def line_of(text: str, part: str) -> int:
    return text[: text.index(part)].count("\n") + 1


def run(text: str = FLOOD, **keys) -> birdhouse.Run:
    """In the working directory."""
    Path("mine.py").write_text(text, encoding="utf-8")
    return birdhouse.run(SPEC | keys, "mine.py", report=False)


def reasons(result: birdhouse.Run) -> dict[str, int]:
    return {reason.text: reason.count for reason in result.summary.ledger.reasons}
