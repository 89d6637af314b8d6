"""Finds the modules beside a job that it imports, and attaches copies of them to its text.

The attachment is one comment at the end. The text therefore still identifies all of a job's code.
`job_imports` imports the copies.
"""

from __future__ import annotations

import ast
import re
import sys
import warnings
import zlib
from base64 import b64decode, b64encode
from collections.abc import Iterable, Iterator
from contextlib import suppress
from importlib.util import find_spec, resolve_name
from pathlib import Path

import msgspec

from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.model.job import SOURCE_BYTES_MAX, JobSource, Plain

_OWN_PACKAGES = ("birdhouse", "edge", "gateway", "kv", "topologies", "underlay")
_MARK = "\n# birdhouse modules: "
_ATTACHMENT = re.compile(f"{_MARK}([A-Za-z0-9+/=]+)\n")


class Module(msgspec.Struct, frozen=True):
    """The copy of a module."""

    file: str
    """Relative to the job's folder."""
    code: bytes

    @property
    def package(self) -> str:
        """The package in which its relative imports start."""
        return ".".join(Path(self.file).parent.parts)


class Attachment(msgspec.Struct, frozen=True):
    modules: dict[str, Module] = {}
    folder: str = ""
    """The job's folder, in which a module may look for its data files."""


def file_source(path: Path, parameters: dict[str, Plain], *, names_folder: bool = True) -> JobSource:
    """Read a job file and its modules. Raises OSError, UnicodeDecodeError or JobFailed.

    Without `names_folder`, the result is the same wherever the files are.
    """
    text = path.read_text(encoding="utf-8-sig")
    folder = path.resolve().parent
    modules = modules_in(folder, imported_names(text, package=""))
    attachment = Attachment(modules, str(folder) if names_folder else "")
    return JobSource(path.stem, path.name, attach(text, attachment), parameters)


def modules_in(folder: Path, names: Iterable[str]) -> dict[str, Module]:
    """Those of the named modules that `folder` has, with their packages and what they import from there."""
    modules: dict[str, Module] = {}
    pending = list(names)
    while pending:
        name = pending.pop()
        if name in modules or is_known(name):
            continue
        module = _read(folder, name)
        if module is None or _is_library(name):
            continue
        modules[name] = module
        pending += imported_names(module.code, module.package)
        pending += _packages_of(name)
    for name in list(modules):
        for package in _packages_of(name):  # a folder needs no __init__.py
            modules.setdefault(package, Module(f"{package.replace('.', '/')}/__init__.py", b""))
    return dict(sorted(modules.items()))


def attach(text: str, attachment: Attachment) -> str:
    if not attachment.modules:
        return text
    encoded = b64encode(zlib.compress(msgspec.msgpack.encode(attachment))).decode()
    return f"{text}{_MARK}{encoded}\n"


def attachment_of(text: str) -> Attachment:
    match = _ATTACHMENT.search(text)
    if match:
        with suppress(ValueError, zlib.error, msgspec.DecodeError):  # then it is an ordinary comment
            return msgspec.msgpack.decode(zlib.decompress(b64decode(match[1])), type=Attachment)
    return Attachment()


def own_size_bytes(text: str) -> int:
    """The size of a job's text without its modules."""
    return len(_ATTACHMENT.sub("", text).encode(errors="replace"))


def fitted(source: JobSource) -> JobSource:
    """The job for a gateway. Modules that do not fit in its message are left out, and must be installed."""
    if len(msgspec.msgpack.encode(source)) <= SOURCE_BYTES_MAX:
        return source
    return msgspec.structs.replace(source, text=_ATTACHMENT.sub("", source.text))


def is_known(module: str) -> bool:
    """Whether the module belongs to Python or to Birdhouse."""
    package, _, _ = module.partition(".")
    return package in _OWN_PACKAGES or package in sys.stdlib_module_names


def is_installed(path: Path) -> bool:
    return not {"site-packages", "dist-packages"}.isdisjoint(path.parts)


def folder_on_path(module: str) -> Path | None:
    """The folder from which a plain import takes this module or its outermost package."""
    package, _, _ = module.partition(".")
    with suppress(ImportError, ValueError):
        spec = find_spec(package)
        if spec:
            for location in spec.submodule_search_locations or [spec.origin or ""]:
                if Path(location).is_absolute():
                    return Path(location).parent.resolve()
    return None


def _is_library(module: str) -> bool:
    """A job called `astral.py` must not hide that library from itself or from the jobs beside it."""
    folder = folder_on_path(module)
    return folder is not None and is_installed(folder)


def _read(folder: Path, name: str) -> Module | None:
    stem = name.replace(".", "/")
    for file in (f"{stem}/__init__.py", f"{stem}.py"):
        try:
            if (folder / file).is_file():
                return Module(file, (folder / file).read_bytes())
        except OSError as error:
            raise JobFailed(f"{folder / file}: cannot be read: {error.strerror}") from error
    return None


def _packages_of(name: str) -> list[str]:
    parts = name.split(".")
    return [".".join(parts[:length]) for length in range(1, len(parts))]


def imported_names(code: str | bytes, package: str) -> Iterator[str]:
    """Every name in an import statement that may be a module, also inside functions."""
    try:
        with warnings.catch_warnings(action="ignore"):
            tree = ast.parse(code)
    except (SyntaxError, ValueError, RecursionError, MemoryError):  # loading the job will report it
        return
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            with suppress(ImportError):  # a relative import outside a package
                module = resolve_name("." * node.level + (node.module or ""), package)
                yield module
                yield from (f"{module}.{alias.name}" for alias in node.names)
