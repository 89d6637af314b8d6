"""The packages that only some features need, and the message for one that is missing."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import import_module

from underlay.duckdb_guard import UnsupportedProcessor
from underlay.errors import Unavailable
from underlay.kernel.system import require_linux
from underlay.support.install_hints import library_command

NEEDED_FOR = {
    "cryptography": "the certificates of `serve`",
    "duckdb": "SQL and Parquet",
    "mininet": "runs on Mininet and Mininet scripts",
    "pyproj": "coordinate systems",
    "python_calamine": "Excel and ODS workbooks",
    "rasterio": "elevation files",
    "rocksdict": "`serve`, `kv serve` and the disks of storage hosts",
    "s3fs": "s3:// inputs",
    "scapy": "reading packet captures",
    "uvloop": "`serve`, `kv serve` and runs on Mininet",
}
_TERRAIN = ("pyproj", "rasterio")
"""An elevation file needs both, so one command installs both."""
_ROCKSDICT_PYTHON_MAX = (3, 14)
_ONLY_64_BIT = ("cryptography", "duckdb", "rocksdict", "uvloop")
_NOT_ON_WINDOWS = ("fcntl", "grp", "pty", "pwd", "resource", "termios", "tty")


@contextmanager
def explaining_imports(feature: str = "this") -> Iterator[None]:
    """Raises Unavailable if the block fails to import one of these packages, or a module of Unix."""
    try:
        yield
    except UnsupportedProcessor as error:
        hint = "use a processor with AVX2 and BMI2, or let the virtual machine pass them on"
        raise Unavailable(f"{error}; it is needed for {NEEDED_FOR['duckdb']}", hint=hint) from error
    except ModuleNotFoundError as error:
        module = (error.name or "").partition(".")[0]
        if module in _NOT_ON_WINDOWS:
            require_linux(feature)
        if module not in NEEDED_FOR:
            raise
        package = module.replace("_", "-")
        problem = f"the package {package} is not installed; it is needed for {NEEDED_FOR[module]}"
        raise Unavailable(problem, hint=_how_to_install(module, package)) from error


def _how_to_install(module: str, package: str) -> str:
    """A hint on how to install a package.

    pip cannot help where the package has no wheel, which is why pyproject.toml omits it there.
    """
    if module == "rocksdict" and sys.version_info[:2] > _ROCKSDICT_PYTHON_MAX:
        major, minor = _ROCKSDICT_PYTHON_MAX
        running = ".".join(map(str, sys.version_info[:2]))
        return (
            f"it has no wheel for Python {running}; "
            f"install Birdhouse with Python {major}.{minor} or earlier, "
            f"for example with `make setup PYTHON=python{major}.{minor}` in its clone"
        )
    if module in _ONLY_64_BIT and sys.maxsize < 2**32:
        return "it has no wheel for 32-bit systems; use a 64-bit system and Python"
    if module in _TERRAIN:
        return library_command(*_TERRAIN)
    return library_command(package)


def require(*modules: str) -> None:
    """Raises Unavailable unless these can be imported. Call it before starting processes that need them."""
    with explaining_imports():
        for module in modules:
            import_module(module)
