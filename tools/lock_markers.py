"""Rewrites the Python version markers of lock files, so that they also hold on a release candidate.

uv writes `python_full_version`. Ubuntu 22.04 has Python 3.11.0rc1 and pip 22.0.2, which takes each such
comparison as false on a release candidate, and so skips the package. `python_version` is "3.11" there.
`make lock` runs this after uv.
"""

import argparse
import re
import sys
from pathlib import Path

COMPARISON = re.compile(r"python_full_version (\S+) '(\d+\.\d+)([^']*)'")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("locks", nargs="+", type=Path, help="the files to change in place")
    for lock in parser.parse_args().locks:
        try:
            lock.write_text(rewrite(lock.read_text()))
        except ValueError as error:
            sys.exit(f"{lock}: {error}")


def rewrite(lock: str) -> str:
    """Return the text with `python_version` markers. Raises ValueError if that is unsafe."""
    return COMPARISON.sub(_replacement, lock)


def _replacement(comparison: re.Match[str]) -> str:
    operator, minor_version, patch = comparison.groups()
    if (operator, patch) in {("<", ""), (">=", ""), ("==", ".*"), ("!=", ".*")}:
        return f"python_version {operator} '{minor_version}'"
    if operator in {"<", "<="}:
        # A backport for early patch releases does no harm on the later ones.
        return f"python_version <= '{minor_version}'"
    # Widening a lower bound as well could select two versions of one package.
    raise ValueError(
        f"cannot express {comparison[0]} with python_version; "
        "constrain the package to a version that supports every patch release"
    )


if __name__ == "__main__":
    main()
