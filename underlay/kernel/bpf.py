"""Attaches small BPF programs to control groups of version 2. All functions raise OSError.

Source: bpf(2), and Linux's include/uapi/linux/bpf.h.
"""

from __future__ import annotations

import ctypes
import errno
import os
import platform
import struct
from collections.abc import Sequence
from pathlib import Path

Instruction = tuple[int, int, int, int]
"""Opcode, destination register | source register << 4, offset, immediate value."""

_SYSCALLS = {"x86_64": 321, "aarch64": 280, "riscv64": 280}
_MAP_CREATE, _MAP_UPDATE, _MAP_DELETE, _PROG_LOAD, _PROG_ATTACH = 0, 2, 3, 5, 8
_MAP_TYPE_HASH = 1
_ALLOW_MULTI = 2


def attach(cgroup: Path, program_type: int, hook: int, instructions: Sequence[Instruction]) -> None:
    """Attach a program to a group and those below it. It ends with the group."""
    bytecode = b"".join(struct.pack("<BBhi", *instruction) for instruction in instructions)
    code = ctypes.create_string_buffer(bytecode)
    licence = ctypes.create_string_buffer(b"")
    pointers = ctypes.addressof(code), ctypes.addressof(licence)
    program = _bpf(_PROG_LOAD, struct.pack("=IIQQ", program_type, len(instructions), *pointers))
    try:
        group = os.open(cgroup, os.O_RDONLY | os.O_DIRECTORY)
        try:
            _bpf(_PROG_ATTACH, struct.pack("=IIII", group, program, hook, _ALLOW_MULTI))
        finally:
            os.close(group)
    finally:
        os.close(program)


class KeySet:
    """A map whose keys a program can look up. They have 8 bytes, and the values mean nothing."""

    def __init__(self, keys: Sequence[bytes]) -> None:
        self.fd = _bpf(_MAP_CREATE, struct.pack("=IIII", _MAP_TYPE_HASH, 8, 8, len(keys)))
        for key in keys:
            buffer = ctypes.create_string_buffer(key)
            _bpf(_MAP_UPDATE, struct.pack("@iPP", self.fd, *[ctypes.addressof(buffer)] * 2))

    def remove(self, key: bytes) -> None:
        buffer = ctypes.create_string_buffer(key)
        _bpf(_MAP_DELETE, struct.pack("@iP", self.fd, ctypes.addressof(buffer)))


def _bpf(command: int, attributes: bytes) -> int:
    number = _SYSCALLS.get(platform.machine())
    if number is None:
        raise OSError(errno.ENOSYS, f"the number of bpf(2) on {platform.machine()} is unknown")
    result: int = ctypes.CDLL(None, use_errno=True).syscall(number, command, attributes, len(attributes))
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
