"""Makes DuckDB count as missing where importing it would end the process.

DuckDB 2.0.1's wheel for Linux on x86-64 uses the instruction sets AVX2 and BMI2 while it loads. Old
processors and some virtual machines lack them, and Python cannot catch the resulting SIGILL. So unless the
processor is known to have both, a child process tries the import first. If an illegal instruction ends that
child, `import duckdb` raises `UnsupportedProcessor`.

The check is an import hook, so that it covers every module that imports DuckDB. It acts only on Linux.
"""

from __future__ import annotations

import os
import sys
from importlib import import_module
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec
from types import ModuleType

PROBLEM = "DuckDB crashes on this processor (illegal instruction)"

_TRIAL_TIMEOUT_S = 60
_AVX2_AND_BMI2 = 1 << 5 | 1 << 8
"""Their bits in the register EBX of CPUID's leaf 7."""


class UnsupportedProcessor(ModuleNotFoundError):
    """DuckDB is installed, but this processor cannot run it."""


class _Guard(MetaPathFinder, Loader):
    def __init__(self) -> None:
        self._has_crashed: bool | None = None if sys.platform == "linux" else False

    def crashes(self) -> bool:
        """Whether importing DuckDB would end this process."""
        if self._has_crashed is None and not _is_known_to_suffice():
            self.try_import()
        return bool(self._has_crashed)

    def try_import(self) -> None:
        """Import DuckDB in a child, whatever the processor claims. Later imports follow the result."""
        if self._has_crashed is None and "duckdb" not in sys.modules:
            self._has_crashed = _crashes_in_a_fork()

    def find_spec(self, fullname: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if fullname == "duckdb" and self.crashes():
            return ModuleSpec(fullname, self)
        return None

    def exec_module(self, module: ModuleType) -> None:
        raise UnsupportedProcessor(PROBLEM, name="duckdb")


def _crashes_in_a_fork() -> bool:
    """A fork sees the same modules, and the same processor even under an emulator such as qemu-user."""
    import faulthandler  # noqa: PLC0415 - every process loads this module
    import resource  # noqa: PLC0415
    import signal  # noqa: PLC0415

    child = os.fork()
    if child == 0:
        try:
            # The crash is expected, so it leaves no message and no core file.
            faulthandler.disable()
            os.dup2(os.open(os.devnull, os.O_WRONLY), 2)
            resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
            # A task's memory limit may leave no room for DuckDB.
            _, hard_limit = resource.getrlimit(resource.RLIMIT_AS)
            resource.setrlimit(resource.RLIMIT_AS, (hard_limit, hard_limit))
            # Another thread of the parent may have held a lock that the import needs.
            signal.signal(signal.SIGALRM, signal.SIG_DFL)
            signal.alarm(_TRIAL_TIMEOUT_S)
            sys.meta_path.remove(GUARD)
            import_module("duckdb")
        finally:
            os._exit(0)
    _, status = os.waitpid(child, 0)
    return os.waitstatus_to_exitcode(status) == -signal.SIGILL


def _is_known_to_suffice() -> bool:
    """Whether the processor is no x86-64, or has AVX2 and BMI2. This saves most machines the trial."""
    import ctypes  # noqa: PLC0415 - every process loads this module

    if os.uname().machine != "x86_64":
        return True
    try:
        get_leaf = ctypes.CDLL(None).__x86_get_cpuid_feature_leaf  # <sys/platform/x86.h>
    except AttributeError:  # only glibc 2.33 and later has it
        return False
    # Index 1 is leaf 7. The result has EAX to EDX as reported, and then with only the usable features.
    get_leaf.restype = ctypes.POINTER(ctypes.c_uint * 8)
    usable_ebx: int = get_leaf(1).contents[5]
    return usable_ebx & _AVX2_AND_BMI2 == _AVX2_AND_BMI2


GUARD = _Guard()
sys.meta_path.insert(0, GUARD)
