"""Parses the manual's pages into prose, code blocks and commands.

The words after a code fence tell the tests what to do with the block:

- `sh`: commands, one per line. Each must succeed, unless its comment is `# fails` or `# exits with N`.
- `console`: commands after `$ `, each followed by lines that its output must contain. `...` matches anything.
- `python`, `toml`: a cell to run in Jupyter, or a spec to check. With `file=NAME`, it is saved for commands.
- `up`: the block needs the network of `birdhouse up`. All pages share one, so they must start it alike.
- `text`: not executed.
"""

import re
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).parents[2]
PAGES = ["README.md", *sorted(str(path.relative_to(ROOT)) for path in (ROOT / "docs").rglob("*.md"))]
CHAPTERS = [page for page in PAGES if page.startswith("docs/algorithms/")]

_FENCE = re.compile(r"^```([^\n]*)\n(.*?)^```$", re.DOTALL | re.MULTILINE)


@dataclass(frozen=True)
class Command:
    line: str
    output: tuple[str, ...] = ()
    status: int = 0

    def accepts(self, status: int, output: str) -> bool:
        lines = [" ".join(line.split()) for line in output.splitlines()]
        return status == self.status and all(
            any(map(_pattern(shown).fullmatch, lines)) for shown in self.output
        )


@dataclass(frozen=True)
class Block:
    language: str
    text: str
    file: str = ""
    needs_network: bool = False

    def save(self, folder: Path) -> None:
        path = folder / self.file
        path.parent.mkdir(exist_ok=True)
        path.write_text(self.text, encoding="utf-8")

    @property
    def commands(self) -> list[Command]:
        text = re.sub(r"\\\n\s*", "", self.text)
        if self.language == "sh":
            return [_command(line) for line in text.splitlines()]
        if self.language == "console":
            return [_command(*part.splitlines()) for part in f"\n{text}".split("\n$ ")[1:]]
        return []


def blocks(*pages: str) -> list[Block]:
    blocks = []
    for page in pages:
        for info, text in _FENCE.findall(read(page)):
            language, *words = info.split(" ")
            file = next((word.removeprefix("file=") for word in words if word.startswith("file=")), "")
            blocks.append(Block(language, text, file, "up" in words))
    return blocks


def read(page: str | Path) -> str:
    return (ROOT / page).read_text(encoding="utf-8")


def prose(page: str | Path) -> str:
    return _FENCE.sub("", read(page))


def code_spans(page: str) -> list[str]:
    return [" ".join(span.split()) for span in re.findall(r"`([^`]+)`", prose(page))]


def _command(line: str, *output: str) -> Command:
    command, _, comment = line.partition("  # ")
    status = 1 if comment == "fails" else int(comment[11:]) if comment.startswith("exits with ") else 0
    return Command(command.strip(), output, status)


def _pattern(shown: str) -> re.Pattern[str]:
    return re.compile(".*".join(re.escape(" ".join(part.split())) for part in shown.split("...")))
