"""Reads definitions from the source. Unlike `inspect`, that gives the same text with every Python version."""

import ast
from collections.abc import Iterator
from functools import cache
from importlib import import_module
from pathlib import Path

ROOT = Path(__file__).parents[2]
PACKAGES = ("underlay", "edge", "kv", "gateway", "topologies")


class NoMeaning(Exception):
    """Something that users look up has no docstring or help text."""


def required(meaning: str | None, name: str) -> str:
    if not meaning:
        raise NoMeaning(f"{name} needs a docstring")
    return meaning


def is_ours(value: object) -> bool:
    return getattr(value, "__module__", "").partition(".")[0] in PACKAGES


@cache
def module_tree(module: str) -> ast.Module:
    """The module's source, with values in place of constants such as `TIMEOUT_S`."""
    imported = import_module(module)

    class Constants(ast.NodeTransformer):
        def visit_Name(self, node: ast.Name) -> ast.expr:
            value = vars(imported).get(node.id)
            is_constant = node.id.isupper() and isinstance(node.ctx, ast.Load)
            return ast.Constant(value) if is_constant and type(value) in (int, float, str) else node

    tree = ast.parse(Path(str(imported.__file__)).read_bytes())
    Constants().visit(tree)
    return tree


def definitions(scope: ast.Module | ast.ClassDef) -> Iterator[tuple[str, ast.stmt, str]]:
    """The name, statement and docstring of each class, function and attribute."""
    for statement, following in zip(scope.body, [*scope.body[1:], None], strict=True):
        match statement:
            case ast.ClassDef() | ast.FunctionDef() | ast.AsyncFunctionDef():
                yield statement.name, statement, ast.get_docstring(statement) or ""
            case ast.AnnAssign(target=ast.Name(id=name)) | ast.Assign(targets=[ast.Name(id=name)]):
                match following:
                    case ast.Expr(value=ast.Constant(value=str(text))):
                        yield name, statement, " ".join(text.split())
                    case _:
                        yield name, statement, ""


def definition(module: str, name: str) -> tuple[ast.stmt, str]:
    """The statement that defines a name of a module, and its docstring. Imports are followed."""
    by_name = {defined: (statement, text) for defined, statement, text in definitions(module_tree(module))}
    if name in by_name:
        return by_name[name]
    for statement in module_tree(module).body:
        if isinstance(statement, ast.ImportFrom) and name in [alias.name for alias in statement.names]:
            return definition(str(statement.module), name)
    raise LookupError(f"{module} does not define {name}")


def members(kind: type) -> list[tuple[str, ast.stmt, str]]:
    """The definitions in the body of a class."""
    statement, _ = definition(kind.__module__, kind.__name__)
    assert isinstance(statement, ast.ClassDef)
    return list(definitions(statement))
