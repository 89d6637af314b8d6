"""The ways in which tests start the `birdhouse` command.

Use `invoke` unless the process is the subject: its signals, terminal, imports or lifetime. A new process
spends about a second on its imports.
"""

import sys
from pathlib import Path

from typer.testing import CliRunner

BIRDHOUSE = (str(Path(sys.executable).with_name("birdhouse")),)
"""The words that start the installed command."""
MAIN = "from birdhouse.cli import main; main()"
"""The command as Python code, for a test that first changes something in its process."""


def invoke(arguments, **options):
    """Run the command within this process. The options and the result are those of `CliRunner.invoke`."""
    from birdhouse.cli.app import app

    return CliRunner().invoke(
        app, arguments if isinstance(arguments, str) else list(map(str, arguments)), **options
    )
