"""Imports the modules that are attached to a job (`job_modules`).

A worker or a notebook outlives its jobs, and two of them may each bring a `calib.py`. So each job gets a
package of its own, and an `__import__` that reads `calib` as `<that package>.calib`. The name `calib` itself
never enters `sys.modules`, and `sys.path` does not change.
"""

from __future__ import annotations

import builtins
import os
import sys
from collections.abc import Mapping, Sequence
from hashlib import sha256
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import module_from_spec, spec_from_file_location
from types import ModuleType
from typing import Any

import msgspec

from gateway.mapreduce.data.errors import MODULES_PREFIX
from gateway.mapreduce.loading.job_modules import Attachment, attachment_of, folder_on_path
from gateway.mapreduce.model.job import JobSource

_packages: dict[str, _Package] = {}


def builtins_for(source: JobSource) -> dict[str, Any]:
    """The `__builtins__` with which this job's import statements find its modules."""
    attachment = attachment_of(source.text)
    if not attachment.modules:
        return vars(builtins)
    # The parameters count too, because a job may store them in a module.
    name = MODULES_PREFIX + sha256(msgspec.msgpack.encode(source)).hexdigest()[:16]
    package = _packages.setdefault(name, _Package(name, attachment))
    sys.modules.setdefault(name, module_from_spec(ModuleSpec(name, None, is_package=True)))
    if _FINDER not in sys.meta_path:
        sys.meta_path.insert(0, _FINDER)
    return package.builtins


class _Package:
    """The modules of one job."""

    def __init__(self, name: str, attachment: Attachment) -> None:
        self._name = name
        self._attachment = attachment
        self.builtins = {**vars(builtins), "__import__": self._import}

    def spec_of(self, name: str) -> ModuleSpec | None:
        module = self._attachment.modules.get(name)
        if module is None:
            return None
        # `__file__` leads to the module's data files, if this machine has the original or an installation.
        path = os.path.join(self._attachment.folder, module.file)
        if not os.path.isdir(self._attachment.folder):
            path = os.path.join(folder_on_path(name) or self._attachment.folder, module.file)
        loader = _Loader(f"{self._name}.{name}", path, module.code, self.builtins)
        return spec_from_file_location(loader.name, path, loader=loader)

    def _import(
        self,
        name: str,
        globals: Mapping[str, object] | None = None,  # noqa: A002 - the signature of `__import__`
        locals: Mapping[str, object] | None = None,  # noqa: A002
        fromlist: Sequence[str] = (),
        level: int = 0,
    ) -> ModuleType:
        outermost, _, _ = name.partition(".")
        # C code such as `pickle.load` passes an empty list, and then expects the plain name in `sys.modules`.
        if level or fromlist == [] or outermost not in self._attachment.modules:
            return __import__(name, globals, locals, fromlist, level)
        module = __import__(f"{self._name}.{name}", globals, locals, fromlist)
        return module if fromlist else sys.modules[f"{self._name}.{outermost}"]


class _Loader(SourceFileLoader):
    """Executes the copy of a module, whatever its file holds by now."""

    def __init__(self, name: str, path: str, code: bytes, job_builtins: dict[str, Any]) -> None:
        super().__init__(name, path)
        self._code = code
        self._builtins = job_builtins

    def get_data(self, path: str) -> bytes:
        return self._code if path == self.path else super().get_data(path)

    def exec_module(self, module: ModuleType) -> None:
        vars(module)["__builtins__"] = self._builtins
        exec(compile(self._code, self.path, "exec", dont_inherit=True), vars(module))


class _Finder:
    def find_spec(self, fullname: str, path: object = None, target: object = None) -> ModuleSpec | None:
        package, _, name = fullname.partition(".")
        return _packages[package].spec_of(name) if package in _packages else None


_FINDER = _Finder()
