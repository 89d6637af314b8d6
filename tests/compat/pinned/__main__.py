"""Writes the answers of the working tree to `answers/`."""

import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.compat.pinned.answering import answers_file, answers_for
from tests.compat.pinned.tables import TABLES

if __name__ == "__main__":
    for name in sys.argv[1:] or TABLES:
        with TemporaryDirectory() as folder:
            answers_file(name).write_text(answers_for(name, Path(folder)), encoding="utf-8")
