"""`birdhouse question`: a spec with a `[question]` table is run, and answered in words and a picture.

`plan` turns the table into runs, `findings` decides what they show, and `wording`, `tables` and `picture`
present that. No question has code of its own: those in `bundled/` are ordinary specs.
Start with `asking`, which calls these steps in order.

- What does `--spec` keep of the question? `own_network`. What does a case change? `changed_keys`
- How does `architecture` teach from several specs? `lessons`
- Which devices fail in which run? `victims`
- Where do the lines "Why" and "Caution" come from? `reasons`, `cautions`
- And the other lines and warnings? `options`, `details`, `deployment`, `assumed_loss`, `diagnostics`
"""

from __future__ import annotations

import tomllib
from pathlib import Path

from underlay.errors import InputError, unknown

_FOLDER = Path(__file__).with_name("bundled")


def bundled() -> dict[str, Path]:
    """The files of the bundled questions by name, in course order. Each is called `NUMBER-NAME.toml`."""
    files: dict[str, Path] = {}
    for path in sorted(_FOLDER.glob("*.toml")):
        _, _, name = path.stem.partition("-")
        files[name] = path
    return files


def listed() -> list[dict[str, str]]:
    """The name of each bundled question, and what it asks."""
    return [
        {"name": name, "asks": tomllib.loads(path.read_text(encoding="utf-8"))["question"]["asks"]}
        for name, path in bundled().items()
    ]


def file_of(question: Path | str) -> Path:
    """The file of a bundled question, or the user's own. Raises InputError."""
    if isinstance(question, str) and question in bundled():
        return bundled()[question]
    if Path(question).suffix or Path(question).exists():
        return Path(question)
    raise unknown("question", str(question), bundled(), "NAME")


def copy(name: str, target: Path | None = None) -> Path:
    """Write a bundled question to a file for editing, by default `NAME.toml`. Raises InputError."""
    if name not in bundled():
        raise unknown("question", name, bundled(), "NAME")
    target = target or Path(f"{name}.toml")
    try:
        with target.open("xb") as file:
            file.write(bundled()[name].read_bytes())
    except FileExistsError as error:
        raise InputError("already exists", file=target, hint="choose another name with --out") from error
    except OSError as error:
        raise InputError(f"cannot be written: {error.strerror}", file=target) from error
    return target
