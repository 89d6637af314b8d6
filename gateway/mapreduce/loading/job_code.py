"""Collects the syntax of a job's code, in its file and in the user's modules. `usage` interprets it."""

from __future__ import annotations

import ast
import warnings
from collections.abc import Iterable, Iterator
from contextlib import suppress
from importlib.util import decode_source, find_spec, resolve_name
from pathlib import Path

from gateway.mapreduce.loading.job_modules import Module, attachment_of, is_installed, is_known

LOG_FUNCTIONS = (
    "print",
    "pprint",
    "debug",
    "info",
    "warn",
    "warning",
    "error",
    "exception",
    "log",
    "critical",
)
"""A statement that only calls one of these is a log line. What it reads is no part of the job's plan."""


class LogLine(ast.expr):
    """Replaces a log line in a syntax tree, and keeps only the names of its attributes."""

    def __init__(self, call: ast.AST) -> None:
        super().__init__()
        self.attributes = [node.attr for node in ast.walk(call) if isinstance(node, ast.Attribute)]


def nodes_of(text: str, packages: frozenset[str]) -> list[ast.AST]:
    """The nodes that can affect a job's result. Unused functions and log lines are left out.

    `packages` define the functions that take the job's records. They count even if they are installed.
    """
    nodes = _own_nodes(_without_logs(parse(text)))
    pending = list(_imported(nodes, nodes, package=""))
    copies = attachment_of(text).modules
    seen: set[tuple[str, str]] = set()
    modules: dict[str, tuple[ast.Module, str]] = {}
    while pending:
        module, name = pending.pop()
        if (module, name) in seen:
            continue
        seen.add((module, name))
        if module not in modules:
            modules[module] = _user_module(module, packages, copies.get(module))
        tree, package = modules[module]
        definition = [
            node for statement in tree.body if _defines(statement, name) for node in ast.walk(statement)
        ]
        nodes += definition
        pending += [(module, node.id) for node in definition if isinstance(node, ast.Name)]
        pending += _imported([*tree.body, *definition], [ast.Name(name), *definition], package)
    return nodes


def may_hide_lookups(text: str) -> bool:
    """False only if the job cannot reach `record.fields`, even by reflection or through a module."""
    words = (
        "fields",
        "attr",
        "vars",
        "eval",
        "exec",
        "__dict__",
        "__import__",
        "importlib",
        "pickle",
        "runpy",
    )
    tree = parse(text)
    code = ast.unparse(tree)
    if any(word in code for word in words):
        return True
    for node in ast.walk(tree):
        if isinstance(node, ast.Import) and not all(is_known(alias.name) for alias in node.names):
            return True
        if isinstance(node, ast.ImportFrom) and not is_known(node.module or ""):
            return True
    return False


def parse(text: str) -> ast.Module:
    """The syntax tree, without docstrings and other statements that are only a constant."""
    with warnings.catch_warnings(action="ignore"):  # loading the job has shown them
        tree = ast.parse(text)
    for node in ast.walk(tree):
        for _, children in ast.iter_fields(node):
            if isinstance(children, list):
                children[:] = [child for child in children if not _is_bare_constant(child)]
    return tree


def _is_bare_constant(node: object) -> bool:
    return isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)


def _own_nodes(tree: ast.Module) -> list[ast.AST]:
    """All nodes, except those of top-level functions that nothing refers to."""
    unused: dict[str, list[ast.AST]] = {}
    pending: list[ast.AST] = []
    for statement in tree.body:
        if (
            isinstance(statement, ast.FunctionDef)
            and statement.name != "job"
            and not statement.decorator_list
        ):
            unused.setdefault(statement.name, []).append(statement)
        else:
            pending.append(statement)
    nodes = []
    while pending:
        node = pending.pop()
        nodes.append(node)
        pending += ast.iter_child_nodes(node)
        if isinstance(node, ast.Name):
            if node.id in ("globals", "locals", "vars", "eval", "exec", "getattr"):  # may reach any function
                return list(ast.walk(tree))
            pending += unused.pop(node.id, ())
    return nodes


def _without_logs(tree: ast.Module) -> ast.Module:
    defined = {node.name for node in ast.walk(tree) if isinstance(node, ast.FunctionDef)}
    for node in ast.walk(tree):
        match node:
            case ast.Expr(value=ast.Call(func=ast.Name(id=name) | ast.Attribute(attr=name))):
                if name in LOG_FUNCTIONS and name not in defined:
                    node.value = LogLine(node.value)
    return tree


def _user_module(name: str, packages: frozenset[str], copy: Module | None) -> tuple[ast.Module, str]:
    """A module's tree and package. The tree is empty for an installed library, whose names would mislead."""
    with suppress(ImportError, AttributeError, ValueError, OSError, SyntaxError):
        if copy:
            return _without_logs(parse(decode_source(copy.code))), copy.package
        spec = None if is_known(name) else find_spec(name)
        if spec and spec.origin:
            path = Path(spec.origin)
            if path.suffix == ".py" and (not is_installed(path) or name.partition(".")[0] in packages):
                return _without_logs(parse(decode_source(path.read_bytes()))), spec.parent or ""
    return parse(""), ""


def _defines(statement: ast.stmt, name: str) -> bool:
    if isinstance(statement, ast.FunctionDef | ast.ClassDef):
        return statement.name == name
    return isinstance(statement, ast.Assign | ast.AnnAssign) and any(
        isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store) and node.id == name
        for node in ast.walk(statement)
    )


def _imported(statements: Iterable[ast.AST], code: list[ast.AST], package: str) -> Iterator[tuple[str, str]]:
    """The module and name of everything that `code` takes from the imports among `statements`."""
    names = {"job", *(node.id for node in code if isinstance(node, ast.Name))}
    modules: dict[str, str] = {}
    for statement in statements:
        if isinstance(statement, ast.Import):
            modules |= {alias.asname or alias.name: alias.name for alias in statement.names}
        elif isinstance(statement, ast.ImportFrom):
            with suppress(ImportError):  # a relative import outside a package
                module = resolve_name("." * statement.level + (statement.module or ""), package)
                for alias in statement.names:
                    local_name = alias.asname or alias.name
                    modules[local_name] = f"{module}.{alias.name}"
                    if alias.name == "*":
                        yield from ((module, name) for name in sorted(names))
                    elif local_name in names:
                        yield module, alias.name
    for node in code:
        if isinstance(node, ast.Attribute) and ast.unparse(node.value) in modules:
            yield modules[ast.unparse(node.value)], node.attr
