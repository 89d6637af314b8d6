"""Finds out whether a job's code may convert values itself, as with a factor for each device.

Jobs written for release 0.3.0 had to, because stored readings reached their code unconverted. Such code must
know where a value comes from. Code that puts the device and fields only into a key, which its reducer
ignores, does not know that.
"""

from __future__ import annotations

import ast
import dis
import sys
import warnings
from collections.abc import Collection, Iterator
from types import FunctionType

from gateway.mapreduce.model.operators import Functions, Operator
from gateway.mapreduce.model.usage import may_read_payloads

_LIBRARIES = sys.stdlib_module_names | {
    "birdhouse",
    "edge",
    "gateway",
    "underlay",
    "numpy",
    "pandas",
    "scipy",
}


def may_convert_by(attributes: Collection[str], operator: Operator, text: str) -> bool:
    """Whether these attributes of a record, which the job's code reads, can affect more than its keys."""
    with warnings.catch_warnings(action="ignore"):  # loading the job has shown them
        tree = ast.parse(text)
    if may_read_payloads(operator) and _imports_own_module(tree):
        return True
    if attributes and isinstance(operator, Functions) and _may_read_key(operator.reducer):
        return True
    in_keys = {node for key in _keys(tree) if not _computes_with_value(key) for node in ast.walk(key)}
    return any(_reads(node, attributes) and node not in in_keys for node in ast.walk(tree))


def _imports_own_module(tree: ast.AST) -> bool:
    """Its code is not examined, and may read anything."""
    names = []
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            names += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            names.append(node.module or "")
    return any(name.partition(".")[0] not in _LIBRARIES for name in names)


def _keys(tree: ast.AST) -> Iterator[ast.AST]:
    for node in ast.walk(tree):
        match node:
            case ast.Yield(value=ast.Tuple(elts=[key, _])) | ast.List(elts=[ast.Tuple(elts=[key, _])]):
                yield key
            case ast.Call(func=ast.Attribute(attr="key")):
                yield from (*node.args, *node.keywords)


def _computes_with_value(key: ast.AST) -> bool:
    operations = (node for node in ast.walk(key) if isinstance(node, ast.BinOp | ast.Compare))
    return any(_reads(node, ["value"]) for operation in operations for node in ast.walk(operation))


def _reads(node: ast.AST, attributes: Collection[str]) -> bool:
    return isinstance(node, ast.Attribute) and node.attr in attributes


def _may_read_key(reducer: object) -> bool:
    if not isinstance(reducer, FunctionType) or not reducer.__code__.co_argcount:
        return True
    key = reducer.__code__.co_varnames[0]
    operands = (instruction.argval for instruction in dis.get_instructions(reducer))
    return any(operand == key or (isinstance(operand, tuple) and key in operand) for operand in operands)
