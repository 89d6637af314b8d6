"""The `birdhouse` command. It parses arguments and prints results; the other packages do the work.

Start with `commands`, which lists each command with its module; `app` has them all loaded.
Modules whose names end in `tables` print results.

- Where are the commands? `experiments`, `service`, `analysis` (`data` and `job`), `store` (`kv`) and `doctor`
- Which options do commands share? `options`, `settings`, `tokens`
- How does an error become a message and an exit code? `group`. How are warnings printed? `diagnostics`
- Which hint does an unknown command or flag get? `usage_hints`
- How does an installation get the examples? `examples`
- Why does a command start quickly, survive a closed pipe, and leave no files of root? `startup` and
  `conversion`, `pipes`, `sudo`

Exit codes: 0 success, 1 the run failed, 2 invalid input, 3 an unmet expectation or a warning with `--strict`,
130 interrupted.
"""

from __future__ import annotations

import gc
import io
import signal
import sys
from typing import NoReturn


def _exit_interrupted() -> NoReturn:
    """Handle Ctrl-C during the imports. Once a command runs, `group` handles it."""
    print("birdhouse: interrupted", file=sys.stderr)
    raise SystemExit(130)


try:
    from birdhouse.cli.startup import loading
    from birdhouse.name_clashes import claim_packages

    claim_packages()  # must run before our packages are first imported

    with loading():
        from typer.main import get_command

        from birdhouse.cli.commands import build_app
        from birdhouse.cli.sudo import disable_bytecode
        from underlay.kernel.system import POSIX
except KeyboardInterrupt:
    _exit_interrupted()


def main() -> NoReturn:
    """Entry point of the console script."""
    disable_bytecode()
    if isinstance(sys.stdout, io.TextIOWrapper) and sys.stdout.encoding != "utf-8":
        # Results contain users' names, which the locale's encoding may not support.
        sys.stdout.reconfigure(encoding="utf-8")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # cleans up like Ctrl-C
    if POSIX and signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # not under nohup
        signal.signal(signal.SIGHUP, _hang_up)
    try:
        with loading():
            command = get_command(build_app(sys.argv[1:]))
        command(obj=build_app)
    except KeyboardInterrupt:
        _exit_interrupted()
    finally:
        gc.freeze()  # skips garbage collection while the interpreter exits
    raise SystemExit(0)


def _hang_up(number: int, _frame: object) -> NoReturn:
    """Treat a closed terminal like Ctrl-C.

    Both the shell and the kernel send SIGHUP, so the second signal is ignored.
    """
    signal.signal(number, signal.SIG_IGN)
    raise KeyboardInterrupt
