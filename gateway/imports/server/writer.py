"""Writes imported readings straight to the storage tier.

Routes do not apply. No spool is needed, because the client still has the file.
"""

from __future__ import annotations

from gateway.messages import Answer
from gateway.storage.import_records.readings import Import, ImportUndone, OnNewest
from gateway.storage.retention.recording import Recorder
from gateway.storage.script import CommandFailed, Script, run_script
from gateway.storage.series import DamagedBlock
from kv.client import Client
from underlay.node import Address, Context

LANES = 4
"""Concurrent writes of one request. The client's other lanes stay free for live readings."""
TRY_S = 4.0


class ImportWriter:
    """Runs the scripts of one request (`gateway.imports.server.storing`), and answers it once.

    The answer has no body if the import is unknown or was undone.
    """

    def __init__(
        self,
        client: Client[Context],
        recorder: Recorder,
        on_newest: OnNewest,
        sender: Address,
        request: Import,
        *,
        pack: bool,
    ) -> None:
        self._client = client
        self._recorder = recorder
        self._on_newest = on_newest
        self._sender = sender
        self._request = request
        self._pack = pack
        self._running = LANES
        self._failure: Answer | None = None

    def run(self, ctx: Context) -> None:
        from gateway.imports.server.conflicts import ConflictScripts  # noqa: PLC0415 (they load NumPy)
        from gateway.imports.server.storing import ImportScripts  # noqa: PLC0415

        scripts: ConflictScripts | ImportScripts
        if self._request.compare:
            scripts = ConflictScripts(self._request.readings)
        else:
            scripts = ImportScripts(ctx, self._recorder, self._request, self._on_newest, pack=self._pack)
        waiting = iter(scripts)
        token = self._request.token

        def lane() -> Script[None]:
            try:
                # All lanes share this iterator, so each script runs once.
                for script in waiting:
                    yield from script
                    if self._failure:
                        return
            except ImportUndone:
                self._failure = Answer(token)
            except (CommandFailed, DamagedBlock) as error:
                self._failure = Answer(token, problem=str(error))

        def done(ctx: Context, _: None) -> None:
            self._running -= 1
            if not self._running:
                ctx.send(self._sender, self._failure or Answer(token, scripts.outcome()))

        for _ in range(LANES):
            run_script(ctx, self._client, lane(), done, try_s=TRY_S)
