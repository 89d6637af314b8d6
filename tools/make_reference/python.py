"""The page of the Python API: the names of `birdhouse` and of `birdhouse.kv`."""

import ast
import copy
import re
from collections.abc import Iterator
from typing import NamedTuple

import birdhouse
from tools.make_reference.markdown import bullets, fence, link, paragraphs
from tools.make_reference.source import ROOT, definition, is_ours, members, module_tree, required

_INTRODUCTION = """\
Every public name of the package, as in `from birdhouse import compare`. A class lists its fields and methods.
Those that it inherits from another public class are listed there."""
_SECTIONS = {
    "Experiments": ("topologies",),
    "Jobs": ("gateway", "birdhouse.queries"),
    "Protocols and nodes": ("edge", "underlay.node", "underlay.messages"),
    "Simulation": ("underlay.simulation", "underlay.races", "underlay.links.link", "underlay.tracing.trace"),
    "Faults": ("underlay.faults",),
    "The store's client": ("kv.client",),
    "The store's commands": ("gateway.service.kv_commands",),
    "Linearizability": ("kv.checking",),
    "Errors and diagnostics": ("underlay.errors", "underlay.diagnostics"),
}
"""The modules from which each section's names are exported. The last match counts."""
_LINE_LENGTH = 100

Function = ast.FunctionDef | ast.AsyncFunctionDef


class _Name(NamedTuple):
    written: str
    exporter: str
    value: object
    statement: ast.stmt
    docstring: str

    @property
    def heading(self) -> str:
        """The first word keeps the anchors of `Run` and `run` apart."""
        other = "function" if isinstance(self.statement, Function) else "type"
        return f"{'class' if isinstance(self.statement, ast.ClassDef) else other} `{self.written}`"


_Described = dict[tuple[str, str], _Name]
"""The first class that shows an inherited method or property, by its signature and docstring."""


def page() -> Iterator[str]:
    names = _names()
    sections: dict[str, list[_Name]] = {title: [] for title in _SECTIONS}
    for name in sorted(names, key=lambda name: (not name.heading.startswith("function"), name.written)):
        *_, title = (title for title, modules in _SECTIONS.items() if name.exporter.startswith(modules))
        sections[title].append(name)
    yield from ("# Python API", _INTRODUCTION)
    yield "\n".join(
        f"- **{title}:** {', '.join(link(f'`{name.written}`', name.heading) for name in own)}"
        for title, own in sections.items()
    )
    public = [name.value for name in names]
    described: _Described = {}
    for title, own in sections.items():
        yield f"## {title}"
        if _SECTIONS[title] == (birdhouse.kv.__name__,):
            yield from paragraphs(required(ast.get_docstring(module_tree(birdhouse.kv.__name__)), "kv"))
        for name in own:
            yield f"### {name.heading}"
            yield from _entry(name, public, described)


def _names() -> list[_Name]:
    exported = [
        (alias.asname, str(statement.module), getattr(birdhouse, alias.asname))
        for statement in ast.parse((ROOT / "birdhouse" / "__init__.pyi").read_bytes()).body
        if isinstance(statement, ast.ImportFrom)
        for alias in statement.names
        if alias.asname
    ]
    kv = birdhouse.kv
    exported += [(f"kv.{name}", kv.__name__, getattr(kv, name)) for name in kv.__all__]
    names = []
    for written, exporter, value in exported:
        # An alias such as `Address` is another library's object, so only the exporter's imports lead to it.
        place = (value.__module__, value.__name__) if is_ours(value) else (exporter, written.split(".")[-1])
        statement, docstring = definition(*place)
        names.append(_Name(written, exporter, value, statement, required(docstring, f"birdhouse.{written}")))
    return names


def _entry(name: _Name, public: list[object], described: _Described) -> Iterator[str]:
    if isinstance(name.statement, ast.ClassDef):
        assert isinstance(name.value, type)
        yield from _class(name, name.value, public, described)
    elif isinstance(name.statement, Function):
        yield from (fence(_signature(name.written, name.statement)), *paragraphs(name.docstring))
    else:
        yield from (fence(ast.unparse(name.statement)), *paragraphs(name.docstring))


def _class(name: _Name, kind: type, public: list[object], described: _Described) -> Iterator[str]:
    parent = next((base for base in kind.__mro__[1:] if base in public or _is_builtin_error(base)), object)
    by_name: dict[str, tuple[ast.stmt, str]] = {}
    for base in reversed(kind.__mro__):
        if is_ours(base) and base not in parent.__mro__ and kind is not birdhouse.Spec:
            for member, statement, docstring in members(base):
                by_name[member] = statement, docstring or by_name.get(member, (None, ""))[1]
    constructor, about = by_name.get("__init__", (None, ""))
    if isinstance(constructor, Function):
        yield fence(_signature(name.written, constructor).removesuffix(" -> None"))
    yield from paragraphs(name.docstring) + paragraphs(about)
    if parent is not object:
        yield f"A subclass of `{parent.__name__}`."
    if kind is birdhouse.Spec:
        yield "Its fields are [the keys of a spec](spec.md#top-level)."
    yield from _members(name, kind, parent, by_name, described)


def _members(
    name: _Name, kind: type, parent: type, by_name: dict[str, tuple[ast.stmt, str]], described: _Described
) -> Iterator[str]:
    fields, methods = [], []
    shared: dict[str, list[str]] = {}
    for member, (statement, docstring) in by_name.items():
        if member.startswith("_") or (hasattr(parent, member) and not docstring):
            continue
        if isinstance(statement, Function) and any(hasattr(base, member) for base in kind.__bases__):
            first = described.setdefault((_signature(member, statement), docstring), name)
            if first is not name:
                shared.setdefault(link(f"`{first.written}`", first.heading), []).append(f"`{member}`")
                continue
        if isinstance(statement, Function) and not _is_property(statement):
            methods += [fence(_signature(f"{kind.__name__}.{member}", statement)), *paragraphs(docstring)]
        elif isinstance(statement, Function) and statement.returns:
            fields.append(f"`{member}: {ast.unparse(statement.returns)}` (read-only). {docstring}")
        elif isinstance(statement, ast.AnnAssign):
            fields += _field(member, statement, docstring, kind)
    yield from (bullets(fields), *methods)
    for other, same in shared.items():
        yield f"As in {other}: {', '.join(same)}."


def _is_builtin_error(kind: type) -> bool:
    return issubclass(kind, Exception) and not is_ours(kind)


def _is_property(function: Function) -> bool:
    return any(
        ast.unparse(decorator).endswith(("property", ".setter")) for decorator in function.decorator_list
    )


def _field(name: str, statement: ast.AnnAssign, docstring: str, kind: type) -> Iterator[str]:
    """The keys of links and faults have their meaning in the annotation: `Annotated[int, Key("...")]`."""
    annotation = statement.annotation
    match annotation:
        case ast.Subscript(value=ast.Name(id="Annotated"), slice=ast.Tuple(elts=[annotation, extra, *_])):
            match extra:
                case ast.Call(args=[ast.Constant(value=str(meaning)), *_]):
                    docstring = docstring or f"{meaning[0].upper()}{meaning[1:].rstrip('.')}."
    written = ast.unparse(annotation)
    # A fault's class variables tell the fabrics how to apply it. Users do not set them.
    is_internal = written.startswith("ClassVar") and kind.__module__.startswith("underlay.faults")
    if not is_internal:
        default = f" = {ast.unparse(statement.value)}" if statement.value else ""
        default = re.sub(r"(msgspec\.)?field\(default_factory=(\w+)(, hash=False)?\)", r"\2()", default)
        yield f"`{name}: {written}{default}`" + (f". {docstring}" if docstring else "")


def _signature(name: str, function: Function) -> str:
    function = copy.deepcopy(function)
    arguments = function.args
    function.returns = _unquoted(function.returns)
    for argument in (*arguments.posonlyargs, *arguments.args, *arguments.kwonlyargs):
        argument.annotation = _unquoted(argument.annotation)
    first = arguments.posonlyargs or arguments.args
    if first and first[0].arg in ("self", "cls"):
        del first[0]
    parameters = [re.sub(r"^(\w+: [^=]+)=", r"\1 = ", part) for part in _split(ast.unparse(arguments))]
    start = f"{'async ' * isinstance(function, ast.AsyncFunctionDef)}{name}("
    end = f") -> {ast.unparse(function.returns)}" if function.returns else ")"
    line = start + ", ".join(parameters) + end
    if len(line) <= _LINE_LENGTH:
        return line
    return "\n".join([start, *(f"    {parameter}," for parameter in parameters), end])


def _unquoted(annotation: ast.expr | None) -> ast.expr | None:
    """Remove the quotes of a forward reference."""
    if isinstance(annotation, ast.Constant) and isinstance(annotation.value, str):
        return ast.parse(annotation.value, mode="eval").body
    return annotation


def _split(parameters: str) -> Iterator[str]:
    """Split at the commas outside of brackets and quotes."""
    pending = ""
    for piece in filter(None, parameters.split(", ")):
        pending += piece
        bare = re.sub(r"'[^']*'", "", pending)
        if sum(map(bare.count, "([{")) == sum(map(bare.count, ")]}")) and "'" not in bare:
            yield pending
            pending = ""
        else:
            pending += ", "
