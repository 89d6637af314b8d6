"""Flips bits in the files of a host."""

import re


def files_by_kind(folder):
    """The files that have content, by their name without numbers. The copy of a damaged store is left out."""
    kinds = {}
    for file in sorted(folder.rglob("*")):
        if file.is_file() and "store.damaged" not in file.parts and _used_bytes(file):
            kinds.setdefault(re.sub(r"\d+", "", file.name), []).append(file)
    return kinds


def flip_somewhere(file, rng):
    """Flip a bit in place. Headers and footers are small, so each end gets a quarter of the flips."""
    size = _used_bytes(file)
    near = rng.randrange(min(size, 64))
    flip(
        file, rng.choice([near, size - 1 - near, rng.randrange(size), rng.randrange(size)]), rng.randrange(8)
    )


def flip(file, at, bit):
    with file.open("r+b") as opened:
        opened.seek(at)
        (byte,) = opened.read(1)
        opened.seek(at)
        opened.write(bytes([byte ^ 1 << bit]))


def _used_bytes(file):
    return len(file.read_bytes().rstrip(b"\0"))
