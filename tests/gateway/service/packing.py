"""Makes a real service pack eagerly, or crash while it packs."""

import os
import signal
import sys
from contextlib import suppress
from pathlib import Path

from gateway.cluster.folder import store_of
from gateway.storage.series.keys import PREFIX, BlockKey
from kv import service
from kv.client import Client
from kv.transactions import Transaction

MODES = ("off", "on", "halfway")


def eager_birdhouse(crash_file: Path) -> tuple[str, ...]:
    """The command line, with a packer that does not wait for readings to grow old.

    If `crash_file` exists, the next gateway to pack deletes it, and dies before it learns the outcome.
    """
    return sys.executable, "-m", __name__, str(crash_file)


def blocks_in(folder: Path) -> list[BlockKey]:
    return list(map(BlockKey.parse, service.scan(store_of(folder), PREFIX)))


def loose_keys(folder: Path) -> list[bytes]:
    return [key for key in service.scan(store_of(folder), b"obs:") if b":photograph:" not in key]


def _packs(command) -> bool:
    transaction = Transaction.of(command)
    steps = {(step[0], step[1].partition(b":")[0]) for step in transaction.commands} if transaction else set()
    return {(b"SET", b"packed"), (b"DEL", b"obs")} <= steps


def _main(crash_file: Path) -> None:
    from birdhouse.cli import main
    from gateway.storage.packing import backlog, packer

    call = Client.call

    def call_or_crash(client, ctx, command, done, **options):
        def on_reply(ctx, reply):
            with suppress(FileNotFoundError):
                crash_file.unlink()
                os.kill(os.getpid(), signal.SIGKILL)
            done(ctx, reply)

        return call(client, ctx, command, on_reply if _packs(command) else done, **options)

    Client.call = call_or_crash
    backlog.AGE_S, packer.DELAY_S = -86_400.0, 0.3
    main()


if __name__ == "__main__":
    _main(Path(sys.argv.pop(1)))
