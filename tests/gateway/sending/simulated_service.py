"""A `FakeService` with a real gateway and store behind it, which run in the simulation."""

import asyncio
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from edge.observation import Observation
from gateway.messages import Offered
from gateway.node import GatewayConfig
from gateway.observations.validation import Limits
from gateway.service.kv_commands.restorer import Restorer
from gateway.storage.deletion.messages import Completion, DeletionRequest, Selection
from gateway.storage.large_observations import Manifest
from gateway.storage.retention.limits import Retention
from kv.client import tcp_client
from kv.service.recovery import online_restore
from kv.service.recovery.backup_file import Keys
from tests.gateway.scene import READY_S, Execute, Scene, ToGateway
from tests.gateway.sending.board import DEVICE
from tests.gateway.sending.fake_service import FakeService
from underlay.faults import Crash, Restart

LIMITS = Limits.for_payloads(200_000)
_STEP_S = 0.005


class SimulatedService(FakeService):
    def __init__(self, keep_bytes=None, **settings):
        super().__init__(limits=LIMITS)
        like_a_service = {"acknowledge_stored": True, "follow_store": True, "takes_imports": True}
        retention = Retention(keep_bytes=keep_bytes)
        self.scene = Scene(config=GatewayConfig(LIMITS, retention=retention, **like_a_service, **settings))

    def accept(self, observation):
        super().accept(observation)
        decisions = self.scene.world.node("sink/endpoint").decisions
        self.scene.world.inject("sink/endpoint", ToGateway(Offered(0, "mqtt", (observation,))))
        self._run_until(lambda: 0 in decisions)
        assert decisions.pop(0)[0].outcome in ("kept", "duplicate")

    def restart(self):
        self.scene.world.apply(Crash("sink"))
        self.scene.world.apply(Restart("sink"))
        self.scene.run(READY_S)

    def backup(self):
        """All keys in the device's slot."""
        values, start, more = {}, f"a{{{DEVICE}}}".encode(), True
        while more:
            _, keys, page, more = self._execute((b"BH.RANGE", start, b"\xff", b"100")).outcome.value
            values |= zip(keys, page, strict=True)
            start = max(keys, default=b"") + b"\0"
        return values

    def pictures(self):
        """The time and content of each stored picture."""
        values = self.backup()
        pictures = []
        for key, value in values.items():
            if key.startswith(b"obs:"):
                manifest = Manifest.parse(value)
                if manifest:
                    payload = b"".join(values[chunk] for chunk in manifest.chunk_keys())
                    picture = replace(manifest.observation, payload=payload)
                else:
                    picture = Observation.decode(value)
                pictures.append((picture.t_event, picture.payload))
        return sorted(pictures)

    def restore(self, backup, *, merge):
        async def do(command, **_):
            await asyncio.sleep(0)
            return self._execute(command)

        store = object.__new__(tcp_client.Store)
        store.do = do
        frames = [Keys([(*item, 0) for item in sorted(backup.items())])]
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(online_restore, "read", lambda *_: frames)
            writer = Restorer(pack=False, merge=merge).write
            asyncio.run(online_restore._fill(SimpleNamespace(store=store), None, writer))

    def delete(self, since_s=None):
        """Take the steps of `birdhouse delete`."""
        selection = Selection(DEVICE, since_s=since_s)
        page = self._ask(DeletionRequest(0, selection)).body
        while page.next:
            first = page.part.first if page.part else b""
            while first:
                first = self._ask(DeletionRequest(0, replace(page.part, first=first))).body.next
            page = self._ask(DeletionRequest(0, replace(selection, start=page.next))).body
        completion = Completion(DEVICE, page.at_s if selection.is_whole_device else None)
        assert not self._ask(DeletionRequest(0, completion)).problem

    def _on_receipt_request(self, request):
        self._node.on_message(self._ask(request))

    def _ask(self, request):
        answers = self.scene.world.node("sink/endpoint").answers
        self.scene.world.inject("sink/endpoint", ToGateway(request))
        self._run_until(lambda: answers)
        return answers.pop()

    def _execute(self, command):
        replies = self.scene.world.node("client/client").replies
        self.scene.world.inject("client/client", Execute(command))
        self._run_until(lambda: replies)
        return replies.pop()

    def _run_until(self, is_done):
        end_s = self.scene.world.now + 60
        while not is_done():
            assert self.scene.world.now < end_s, "the service does not answer"
            self.scene.run(_STEP_S)
