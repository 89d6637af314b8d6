"""A Mininet network that is configured in batches and removed completely after an error.

Existing topologies, node classes and the command line work with it. Unlike upstream Mininet it writes no
global sysctls and has no default controller.
"""

from __future__ import annotations

import resource
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any

from underlay.emulation.mininet import upstream
from underlay.emulation.mininet.channel_links import ChannelLink
from underlay.emulation.mininet.hosts import Bridge, Host, NamespaceNode
from underlay.emulation.mininet.iperf import measure
from underlay.emulation.mininet.links import Interface, TapChannel, TapLink, VethLink
from underlay.emulation.mininet.unnumbered import restore
from underlay.errors import RunFailed
from underlay.kernel.namespace import end_processes


class Network(upstream.Mininet):
    """A network of namespaces. A `with` block starts it, if a topology was given, and always stops it.

    >>> with Network(topo=SingleSwitchTopo(3)) as net:  # doctest: +SKIP
    ...     net["h1"].cmd("ping -c1", net["h2"].IP())
    """

    def __init__(
        self,
        topo: Any = None,
        switch: Any = Bridge,
        host: Any = Host,
        controller: Any = None,
        link: Any = VethLink,
        intf: Any = Interface,
        build: bool = True,
        **options: Any,
    ) -> None:
        """Takes Mininet's parameters. `link=TapLink` needs an ether to move the frames."""
        _raise_descriptor_limit()
        self.channels: list[TapChannel] = []
        self._building = False
        with _no_global_settings():
            super().__init__(
                topo=topo,
                switch=switch,
                host=host,
                controller=controller,
                link=link,
                intf=intf,
                build=False,
                **options,
            )
        if topo and build:
            self.build()

    def __enter__(self) -> Network:
        if self.built:
            self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    # ----------------------------------------------------------------------------------------------- building

    def build(self) -> None:
        """Build the topology with batched configuration."""
        with self.batch():
            super().build()

    @contextmanager
    def batch(self) -> Iterator[None]:
        """Batch all configuration until the `with` block ends. An error stops the whole network."""
        try:
            self._building = True
            for node in self._own_nodes():
                node.namespace.hold()
            yield
            self._building = False
            for node in self._own_nodes():
                node.namespace.release()
        except BaseException:
            self._building = False
            self.stop()
            raise

    def start(self) -> None:
        """Build if that has not happened, and let the switches forward."""
        try:
            super().start()
        except BaseException:
            self.stop()
            raise

    def addHost(self, name: str, cls: Any = None, **params: Any) -> Any:
        """Add a host, also at run time. `inNamespace=False` adds an upstream host in our own namespace."""
        if cls is None and not params.get("inNamespace", True):
            cls = upstream.Host
        return self._adopt(super().addHost(name, cls=cls, **params))

    def addSwitch(self, name: str, cls: Any = None, **params: Any) -> Any:
        """Add a switch, also at run time."""
        return self._adopt(super().addSwitch(name, cls=cls, **params))

    def addChannel(
        self, name: str, nodes: Iterable[Any], pairs: Iterable[tuple[str, str]] = (), **params: Any
    ) -> TapChannel:
        """Put `nodes` on a shared medium; `params` are for their interfaces.

        `pairs` names the nodes that are in range of each other. Each pair becomes one of `links`.
        """
        members = [self[node] if isinstance(node, str) else node for node in nodes]
        channel = TapChannel(name, members, [self.randMac() for _ in members], **params)
        self.channels.append(channel)
        interfaces = {interface.node.name: interface for interface in channel.interfaces}
        self.links.extend(ChannelLink(channel, interfaces[a], interfaces[b]) for a, b in pairs)
        return channel

    def delNode(self, node: Any, nodes: Any = None) -> None:
        """Remove a node, its links first."""
        attached_links = [link for link in self.links if node in (link.intf1.node, link.intf2.node)]
        for link in attached_links:
            self.delLink(link)
        super().delNode(node, nodes)

    def configLinkStatus(self, src: str, dst: str, status: str) -> None:
        """Set the links between two nodes `"up"` or `"down"`. Going up restores their routes."""
        super().configLinkStatus(src, dst, status)
        nodes = [self.nameToNode.get(name) for name in (src, dst)]
        if all(isinstance(link, ChannelLink) for link in self.linksBetween(*nodes)):
            return  # No interface goes down, so the kernel keeps the routes.
        for node in nodes:
            if status == "up" and hasattr(node, "routes"):
                restore(node)

    def iperf(
        self,
        hosts: Any = None,
        l4Type: str = "TCP",
        udpBw: str = "10M",
        fmt: str | None = None,
        seconds: float = 5,
        port: int = 5001,
    ) -> list[str]:
        """Measure the bandwidth between two hosts. Returns the server's and the client's rate, or nothing.

        Mininet's own method kills every iperf on the machine, and waits forever if there is no path.
        """
        client, server = hosts or (self.hosts[0], self.hosts[-1])
        upstream.output(f"*** Iperf: testing {l4Type} bandwidth between {client} and {server}\n")
        udp_rate = {"TCP": None, "UDP": udpBw}[l4Type]
        try:
            rates = measure(client, server, udp_rate, fmt, seconds, port)
        except (OSError, RunFailed) as error:
            upstream.error(f"*** Iperf failed: {error}\n")
            return []
        results = [udp_rate, *rates] if udp_rate else rates
        upstream.output(f"*** Results: {results}\n")
        return results

    def stop(self) -> None:
        """Kill all processes in the network and remove it. May be called more than once."""
        namespace_nodes = self._own_nodes()
        # Close TAP descriptors before namespaces, or each of them takes 16 ms.
        for medium in (*self.links, *self.channels):
            medium.stop()
        self.links.clear()
        self.channels.clear()
        survivors = end_processes([node.namespace for node in namespace_nodes])
        for node in namespace_nodes:
            node.close()
        super().stop()  # Stops controllers, terminals and upstream nodes.
        for node in (*self.hosts, *self.switches):
            if hasattr(node, "namespace"):
                node.namespace.close()
        if survivors:
            upstream.error(f"*** Still alive after SIGKILL: {survivors}\n")

    # ------------------------------------------------------------------------------------------ for the ether

    @property
    def tap_links(self) -> list[TapLink]:
        """The links that need the ether."""
        return [link for link in self.links if isinstance(link, TapLink)]

    def _adopt(self, node: Any) -> Any:
        """Include a new node in the current batch, if there is one."""
        if self._building and isinstance(node, NamespaceNode):
            node.namespace.hold()
        return node

    def _own_nodes(self) -> list[Any]:
        return [node for node in (*self.hosts, *self.switches) if isinstance(node, NamespaceNode)]


def _raise_descriptor_limit() -> None:
    """Raise the soft limit to the hard limit. A large star needs three descriptors per host."""
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))


@contextmanager
def _no_global_settings() -> Iterator[None]:
    """Keep Mininet's constructor from writing its eleven global sysctls."""
    before = upstream.Mininet.inited
    upstream.Mininet.inited = True
    try:
        yield
    finally:
        upstream.Mininet.inited = before
