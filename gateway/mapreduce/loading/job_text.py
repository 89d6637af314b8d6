"""Searches the text of a job and of its modules. This never decides a result.

A finding only leads to an error or a warning, or saves work that could not have any effect.
"""

from __future__ import annotations

import ast
import re
import warnings
from functools import lru_cache
from typing import NamedTuple

from gateway.mapreduce.data.errors import OBJECT_FILE
from gateway.mapreduce.loading.job_modules import attachment_of, imported_names, is_known
from gateway.mapreduce.model.getters import has_code
from gateway.mapreduce.model.job import SOURCE_BYTES_MAX, Job, JobSource

NAME_LENGTH_MAX = 200
_WAYS_TO_A_ROW = re.compile(
    "fields|conversion|attr|vars|eval|exec|__dict__|__import__|importlib|pickle|runpy"
)


class _Words(NamedTuple):
    """What a piece of code has, outside its comments."""

    strings: list[str]
    """The constants that are short enough to be names."""
    remarks: list[str]
    """Like `strings`, but statements of their own, such as docstrings."""
    attributes: set[str]
    optional_fields: list[str]


def shown_strings(source: JobSource) -> list[str]:
    """The strings that a gateway, which never executes a job, looks up in its catalogue."""
    words = _words_of(source.text[:SOURCE_BYTES_MAX])
    return [*words.strings, *words.remarks, *_texts_of_parameters(source)]


def used_strings(source: JobSource) -> list[str]:
    """The strings that the job or one of its modules may use."""
    strings = [string for words in _all_words(source.text) for string in words.strings]
    return list(dict.fromkeys([*strings, *_texts_of_parameters(source)]))


def has_attribute(source: JobSource, *names: str) -> bool:
    """Whether the job or one of its modules has any of these names after a dot."""
    return any(not words.attributes.isdisjoint(names) for words in _all_words(source.text))


def optional_fields(source: JobSource) -> list[str]:
    """The names in `.fields.get(name)`, which gives None instead of failing if a name is misspelled."""
    return [name for words in _all_words(source.text) for name in words.optional_fields]


def may_read_other_cells(source: JobSource, job: Job) -> bool:
    """False only if a job cannot ask for undeclared columns. A false alarm, as from a comment, costs time."""
    if not has_code(job.does):
        return False
    if source.file == OBJECT_FILE or _WAYS_TO_A_ROW.search(source.text):
        return True
    return not all(map(is_known, imported_names(source.text, package="")))


def _texts_of_parameters(source: JobSource) -> list[str]:
    if source.file == OBJECT_FILE:  # they hold its pickle
        return []
    values = (value for name, value in source.parameters.items() if not name.startswith("input."))
    return [value for value in values if isinstance(value, str) and value]


@lru_cache(maxsize=32)
def _all_words(text: str) -> list[_Words]:
    return [_words_of(text), *(_words_of(module.code) for module in attachment_of(text).modules.values())]


def _words_of(code: str | bytes) -> _Words:
    words = _Words([], [], set(), [])
    try:
        with warnings.catch_warnings(action="ignore"):
            nodes = list(ast.walk(ast.parse(code)))
    except (SyntaxError, ValueError, RecursionError, MemoryError):  # loading the job will report it
        return words
    statements = {node.value for node in nodes if isinstance(node, ast.Expr)}
    for node in nodes:
        match node:
            case ast.Attribute(attr=name):
                words.attributes.add(name)
            case ast.Call(ast.Attribute(ast.Attribute(attr="fields"), "get"), [ast.Constant(str(name)), *_]):
                words.optional_fields.append(name)
            case ast.Constant(value=str(text)) if 0 < len(text) <= NAME_LENGTH_MAX:
                (words.remarks if node in statements else words.strings).append(text)
    return words
