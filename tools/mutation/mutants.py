"""Generates the mutants of a source file. Only the bodies of functions and methods are mutated."""

import difflib
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from types import CodeType

import libcst as cst
from libcst.metadata import MetadataWrapper, PositionProvider
from mutmut.mutation.mutators import mutation_operators

# These reword messages, or pass None where the type checker would refuse it.
SKIPPED_OPERATORS = ("string", "argument")


@dataclass
class Mutant:
    path: Path
    line: int
    statement_lines: range
    """A test can notice the mutant only if it runs one of these lines."""
    function: str
    """The qualified name."""
    function_line: int
    definition: cst.CSTNode
    """The function, or its class without the other members."""
    original: cst.CSTNode
    replacement: cst.CSTNode

    @cached_property
    def source(self) -> str:
        return str(cst.Module([self.definition.deep_replace(self.original, self.replacement)]).code)

    def describe(self) -> str:
        before = cst.Module([self.definition]).code
        diff = list(difflib.unified_diff(before.splitlines(), self.source.splitlines(), n=0))
        changes = [f"  {line[0]} {line[1:].strip()}" for line in diff[2:] if not line.startswith("@@")]
        return "\n".join([f"{self.path}:{self.line} {self.function}", *changes])

    def compile(self) -> CodeType:
        code = compile("from __future__ import annotations\n" + self.source, self.path, "exec")
        for name in self.function.split("."):
            code = next(inner for inner in code.co_consts if getattr(inner, "co_name", None) == name)
        return code


def mutants_of(path: Path) -> Iterator[Mutant]:
    wrapper = MetadataWrapper(cst.parse_module(path.read_text()))
    positions = wrapper.resolve(PositionProvider)
    for name, function, definition in _functions(wrapper.module):
        first = function.decorators[0] if function.decorators else function
        for node, statement in _walk(function.body, function):
            span = positions[statement]
            for replacement in _replacements(node):
                yield Mutant(
                    path=path,
                    line=positions[node].start.line,
                    statement_lines=range(span.start.line, span.end.line + 1),
                    function=name,
                    function_line=positions[first].start.line,
                    definition=definition,
                    original=node,
                    replacement=replacement,
                )


def planted(path: Path, old: str, new: str) -> Mutant:
    """The mutant that has the text `new` in place of `old`."""
    text = path.read_text()
    if text.count(old) != 1:
        raise SystemExit(f"planted: {path} must contain this text exactly once: {old}")
    line = text[: text.index(old)].count("\n") + 1
    wrapper = MetadataWrapper(cst.parse_module(text))
    positions = wrapper.resolve(PositionProvider)
    changed_functions = _functions(cst.parse_module(text.replace(old, new)))
    for (name, function, definition), (_, changed, _) in zip(
        _functions(wrapper.module), changed_functions, strict=True
    ):
        if not function.deep_equals(changed):
            first = function.decorators[0] if function.decorators else function
            span = positions[function]
            return Mutant(
                path=path,
                line=line,
                statement_lines=range(span.start.line, span.end.line + 1),
                function=name,
                function_line=positions[first].start.line,
                definition=definition,
                original=function,
                replacement=changed,
            )
    raise SystemExit(f"planted: no function of {path} is changed by replacing: {old}")


def _functions(module: cst.Module) -> Iterator[tuple[str, cst.FunctionDef, cst.CSTNode]]:
    for node in module.body:
        if isinstance(node, cst.FunctionDef):
            yield node.name.value, node, node
        elif isinstance(node, cst.ClassDef):
            for member in node.body.body:
                if isinstance(member, cst.FunctionDef):
                    definition = node.with_changes(body=cst.IndentedBlock([member]))
                    yield f"{node.name.value}.{member.name.value}", member, definition


def _walk(node: cst.CSTNode, statement: cst.CSTNode) -> Iterator[tuple[cst.CSTNode, cst.CSTNode]]:
    """Yield each node with the innermost statement that contains it."""
    if isinstance(node, cst.Annotation | cst.Assert | cst.FormattedString):
        return
    if isinstance(node, cst.BaseStatement):
        statement = node
    yield node, statement
    for child in node.children:
        yield from _walk(child, statement)


def _replacements(node: cst.CSTNode) -> Iterator[cst.CSTNode]:
    for node_type, name, operator in mutation_operators:
        if isinstance(node, node_type) and name != "assignment" and not name.startswith(SKIPPED_OPERATORS):
            yield from operator(node)
    yield from _omissions(node)


def _omissions(node: cst.CSTNode) -> Iterator[cst.CSTNode]:
    """What mutmut lacks: a forgotten statement, guard, part of a condition, or bound."""
    match node:
        case cst.Expr(value=cst.Call() | cst.Await()) | cst.AugAssign() | cst.Del() | cst.Raise():
            yield cst.Pass()
        case cst.Return(value=None) | cst.Continue() | cst.Break():
            yield cst.Pass()
        case cst.Assign(
            targets=[cst.AssignTarget(target=cst.Attribute() | cst.Subscript() | cst.Tuple()), *_]
        ):
            yield cst.Pass()
        case cst.If():
            yield node.with_changes(test=cst.Name("False"))
            yield node.with_changes(test=cst.Name("True"))
        case cst.CompIf():
            yield node.with_changes(test=cst.Name("True"))
        case cst.MatchCase(guard=cst.BaseExpression()):
            yield node.with_changes(guard=cst.Name("True"))
        case cst.BooleanOperation():
            yield _parenthesized(node.left)
            yield _parenthesized(node.right)
        case cst.Call(func=cst.Name(value="min" | "max"), args=[first, cst.Arg(keyword=None) as second]):
            yield _parenthesized(first.value)
            yield _parenthesized(second.value)


def _parenthesized(expression: cst.BaseExpression) -> cst.BaseExpression:
    return expression.with_changes(lpar=[cst.LeftParen()], rpar=[cst.RightParen()])
