"""Adds a device's nodes and bindings (`node_context`) to its loop (`device_loop`)."""

from __future__ import annotations

import asyncio

from underlay.hosting.device_loop import DeviceLoop
from underlay.hosting.incarnation import Incarnation
from underlay.hosting.node_context import BindingHost, NodeContext
from underlay.tracing.trace import TraceFile


class Driver(DeviceLoop):
    """Runs a device after `await open()` and `start(t0_s)`. A handler's exception goes to `failure`."""

    def __init__(
        self, incarnation: Incarnation, loop: asyncio.AbstractEventLoop, trace: TraceFile | None
    ) -> None:
        super().__init__(incarnation, loop, trace)
        self._switching: asyncio.Task[None] | None = None
        self.nodes: dict[str, NodeContext] = {}
        self.hosts = {plan.name: BindingHost(self, plan, self.nodes) for plan in incarnation.plan.bindings}
        for plan in incarnation.plan.nodes:
            self.nodes[plan.name] = NodeContext(self, plan, self.nodes, self.hosts)

    async def open(self) -> None:
        """Bind the ports and start the bindings, so that no message from a running device is lost."""
        for context in self.nodes.values():
            await context.open()
        for host in self.hosts.values():
            await host.engine.start(host)

    def keep_down(self, names: tuple[str, ...]) -> None:
        """Stop these bindings and nodes, and start the others again."""
        # Each switch waits for the previous one, so that they take effect in order.
        earlier = self._switching

        async def switch() -> None:
            try:
                if earlier is not None:
                    await earlier
                for name, host in self.hosts.items():
                    await host.set_stopped(name in names)
                for name, context in self.nodes.items():
                    await context.set_stopped(context.plan.stops_alone and name in names)
            except Exception as error:
                self.fail(error)

        self._switching = self.loop.create_task(switch())

    async def close(self) -> None:
        """Flush the counters and close bindings, sockets and the disk."""
        self.flush_usage()
        if self._switching is not None:
            await self._switching
        for host in self.hosts.values():
            await host.set_stopped(True)
        for context in self.nodes.values():
            await context.close()
        self._commit_deferred()
        self.disk.close()
        if self.wear is not None:
            self.wear.close()
        if self.recorder is not None:
            self.recorder.close()
