"""The chapters on the algorithms have one form, and name code that exists.

`test_commands` compares their worked exchanges with real runs.
"""

import ast
import re

import pytest

from tests.docs.manual import CHAPTERS, prose, read

HEADINGS = ["The problem", "The idea", "A worked exchange", "What a failure does", "Try it", "Read the code"]

pytestmark = pytest.mark.parametrize("page", CHAPTERS)


def section(page: str, heading: str) -> str:
    return read(page).split(f"\n## {heading}\n")[1].split("\n## ")[0]


def methods(path: str) -> set[str]:
    names = set()
    for owner in ast.parse(read(path)).body:
        if isinstance(owner, ast.ClassDef):
            functions = (
                node for node in owner.body if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
            )
            names.update(f"{owner.name}.{function.name}" for function in functions)
    return names


def test_chapter_has_the_common_headings(page):
    assert re.findall(r"^## (.*)", prose(page), re.MULTILINE) == HEADINGS


def test_exchange_is_the_output_of_a_command(page):
    assert re.search(r"^```console\n(\$ .*\n)+[^$`]", section(page, "A worked exchange"), re.MULTILINE)


def test_handlers_are_in_the_files_named_beside_them(page):
    handlers = set()
    for item in re.split(r"\n\d+\. ", section(page, "Read the code")):
        named = set(re.findall(r"`([A-Z]\w+\.\w+)`", item))
        paths = re.findall(r"`(\w+/[\w/]+\.py)`", item)
        assert named <= {method for path in paths for method in methods(path)}, item
        handlers |= named
    assert handlers


def test_course_links_to_the_chapter(page):
    assert f"](../{page.removeprefix('docs/')})" in prose("docs/start/course.md")
