"""Writes the answers and pictures of docs/reference/questions.md.

Run `python -m tools.make_course [NAME ...]`.
"""

from __future__ import annotations

import re
import shutil
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import birdhouse
from topologies.studies.questions import bundled

DOCS = Path(__file__).parents[1] / "docs"
PAGE = DOCS / "reference/questions.md"


def picture_of(name: str) -> Path:
    return DOCS / "pictures" / f"question-{name}.svg"


def with_answer(page: str, name: str, answer: birdhouse.Answer) -> str:
    """The page with this answer in the text block that follows the question's command."""
    block = re.compile(rf"(^`birdhouse question {name}`\n\n```text\n).*?(^```$)", re.DOTALL | re.MULTILINE)
    text = answer.text(width=110)
    page, replacements = block.subn(lambda match: f"{match[1]}{text}\n{match[2]}", page)
    if replacements != 1:
        raise ValueError(f"{PAGE} needs one section for the question {name}")
    return page


def main(names: list[str]) -> None:
    for name in names or bundled():
        with TemporaryDirectory() as folder:
            answer = birdhouse.question(name, out=Path(folder, name))
            shutil.copyfile(answer.picture, picture_of(name))
        PAGE.write_text(with_answer(PAGE.read_text(encoding="utf-8"), name, answer), encoding="utf-8")
        print(name)


if __name__ == "__main__":
    main(sys.argv[1:])
