"""Mininet interfaces and links that are configured through netlink: veth pairs, and TAPs for the ether."""

from __future__ import annotations

import os
from collections.abc import Iterable
from typing import Any, Protocol

from underlay.emulation.mininet import upstream
from underlay.emulation.mininet.hosts import NamespaceNode, namespace_of, short_name
from underlay.errors import InputError
from underlay.kernel import rtnetlink
from underlay.kernel.tap import open_tap
from underlay.links.spec import LinkSpec


class Interface(upstream.Intf):
    """An interface that configures itself without a shell."""

    node: Any
    link: Any
    name: str
    mac: str | None
    ip: str | None
    prefixLen: int | None
    channel: TapChannel | None = None
    far_ends: FarEnds
    """Only an interface on a channel has them."""
    borrowed = False
    """Whether the interface is unnumbered and uses its device's address."""

    @property
    def index(self) -> int:
        """The kernel's interface index."""
        return namespace_of(self.node).index(self.name)

    def peers(self) -> list[Interface]:
        """The interfaces that can hear this one: the far end of its link, or the others on its channel."""
        if self.channel is not None:
            return [interface for interface in self.channel.interfaces if interface is not self]
        if self.link is None:
            return []
        if self.link.intf1 is self:
            return [self.link.intf2]
        return [self.link.intf1]

    def config(
        self,
        mac: str | None = None,
        ip: str | None = None,
        ifconfig: str | None = None,
        up: bool = True,
        **_params: Any,
    ) -> dict[str, Any]:
        """Configure the interface. Takes Mininet's parameters."""
        self.mac = mac or self.mac
        self._submit(
            rtnetlink.no_ipv6_address(self.index),
            rtnetlink.set_link(self.index, up=up, mac=self.mac),
        )
        results: dict[str, Any] = {}
        self.setParam(results, "setIP", ip=ip)
        self.setParam(results, "ifconfig", ifconfig=ifconfig)
        return results

    def ifconfig(self, *args: str) -> str:
        """Handle `"up"` and `"down"` through netlink, and pass anything else to ifconfig."""
        if args in (("up",), ("down",)):
            (state,) = args
            self._submit(rtnetlink.set_link(self.index, up=state == "up"))
            return ""
        return str(super().ifconfig(*args))

    def setIP(self, ipstr: str, prefixLen: int | str | None = None) -> str:
        """Replace the address: `"10.0.0.1/8"`, or the address and its prefix length."""
        address, _, length = ipstr.partition("/")
        prefix_length = length or prefixLen
        if prefix_length is None:
            raise InputError(
                f"no prefix length for {ipstr}", key=self.name, hint='use "address/prefix length"'
            )
        if self.ip is not None and self.prefixLen is not None and not self.borrowed:
            self._submit(rtnetlink.delete_address(self.index, self.ip, self.prefixLen))
        self.prefixLen = int(prefix_length)
        self.ip = address
        self.borrowed = False
        self._submit(rtnetlink.add_address(self.index, address, self.prefixLen))
        return ""

    def setMAC(self, macstr: str) -> str:
        self.mac = macstr
        # Down first, as Mininet does: not every driver changes it live.
        self._submit(
            rtnetlink.set_link(self.index, up=False), rtnetlink.set_link(self.index, up=True, mac=macstr)
        )
        return ""

    def MAC(self) -> str:
        return self.mac or self.updateMAC()

    def updateIP(self) -> str | None:
        """Read the IP address from the kernel, in case a shell command has changed it."""
        if not self.borrowed:
            addresses = namespace_of(self.node).addresses(self.name)
            if addresses:
                self.ip, self.prefixLen = addresses[0]
            else:
                self.ip = self.prefixLen = None
        return self.ip

    def updateMAC(self) -> str:
        """Read the MAC address from the kernel."""
        self.mac = namespace_of(self.node).links()[self.name].mac
        return self.mac

    def updateAddr(self) -> tuple[str | None, str]:
        """Read the IP and MAC addresses from the kernel."""
        return self.updateIP(), self.updateMAC()

    def isUp(self, setUp: bool = False) -> bool:
        """Whether the interface is up. With `setUp`, bring it up first."""
        if setUp:
            self.ifconfig("up")
            return True
        return namespace_of(self.node).links()[self.name].up

    def rename(self, newname: str) -> str:
        namespace = namespace_of(self.node)
        index = self.index
        self._submit(rtnetlink.set_link(index, up=False), rtnetlink.set_link(index, up=True, name=newname))
        namespace.indexes.pop(self.name, None)
        namespace.indexes[newname] = index
        self.node.nameToIntf[newname] = self.node.nameToIntf.pop(self.name)
        self.name = newname
        return ""

    def status(self) -> str:
        """`"OK"` or `"MISSING"`."""
        if self.name in namespace_of(self.node).links():
            return "OK"
        return "MISSING"

    def delete(self) -> None:
        """Remove it from the kernel and from its node."""
        namespace = namespace_of(self.node)
        if not namespace.closed:
            namespace.submit(rtnetlink.delete_link(self.index))
            namespace.indexes.pop(self.name, None)
        self.node.delIntf(self)
        self.link = None

    def _submit(self, *requests: rtnetlink.Request) -> None:
        namespace_of(self.node).submit(*requests)


class _NamespaceLink(upstream.Link):
    """Base of links whose interfaces are created directly in their nodes' namespaces."""

    def __init__(self, node1: Any, node2: Any, **params: Any) -> None:
        params.setdefault("intf", Interface)
        self.nodes = (node1, node2)
        self.intf1: Any = None
        self.intf2: Any = None
        try:
            super().__init__(node1, node2, **{**params, "fast": True})
        except BaseException:
            self.stop()
            raise

    def intfName(self, node: Any, n: int) -> str:
        """`cam3-eth0`, shortened where it is longer than the kernel allows."""
        return short_name(node.name, f"-eth{n}")


class VethLink(_NamespaceLink):
    """A plain veth pair without rate limit, delay or loss."""

    def __init__(self, node1: Any, node2: Any, **params: Any) -> None:
        stated_keys: set[str] = set()
        for settings in (params, params.get("params1"), params.get("params2")):
            if settings:
                stated_keys.update(key for key, value in settings.items() if value is not None)
        refused = sorted(stated_keys & _LIMITS)
        if refused:
            raise InputError(
                f"a plain veth link does not support {', '.join(refused)}",
                key=f"{node1}-{node2}",
                hint="use cls=TCLink",
            )
        super().__init__(node1, node2, **params)

    def makeIntfPair(
        self,
        intfname1: str,
        intfname2: str,
        addr1: str | None,
        addr2: str | None,
        node1: Any,
        node2: Any,
        **_: Any,
    ) -> None:
        """Create both ends in their namespaces with one request."""
        namespace1 = namespace_of(node1)
        namespace2 = namespace_of(node2)
        index1 = namespace1.number(intfname1)
        index2 = namespace2.number(intfname2)
        namespace1.make(rtnetlink.veth(intfname1, index1, addr1, intfname2, index2, addr2, namespace2.fd))

    def stop(self) -> None:
        """Delete the link if one end is an upstream node. Otherwise closing the namespaces removes it."""
        has_upstream_end = not all(isinstance(node, NamespaceNode) for node in self.nodes)
        if has_upstream_end and self.intf1 is not None:
            self.delete()


class TapLink(_NamespaceLink):
    """An emulated link: two TAPs, between which the ether moves the frames.

    Attributes:
        name: unique in the network; by default like `"cam1-hub"`.
        fd_a, fd_b: the TAP descriptors of the first and the second node; -1 once closed.
        forward, backward: the specs from the first node to the second, and back.
    """

    def __init__(
        self,
        node1: Any,
        node2: Any,
        *,
        model: tuple[LinkSpec, LinkSpec],
        name: str | None = None,
        **params: Any,
    ) -> None:
        self.name = name or f"{node1}-{node2}"
        self.fd_a = self.fd_b = -1
        self.forward, self.backward = model
        super().__init__(node1, node2, **params)

    def makeIntfPair(
        self,
        intfname1: str,
        intfname2: str,
        addr1: str | None,
        addr2: str | None,
        node1: Any,
        node2: Any,
        **_: Any,
    ) -> None:
        """Open both TAPs; the interfaces set their own addresses."""
        self.fd_a = open_tap(namespace_of(node1), intfname1)
        self.fd_b = open_tap(namespace_of(node2), intfname2)

    def stop(self) -> None:
        """Close the descriptors; the interfaces die with their namespaces."""
        for fd in (self.fd_a, self.fd_b):
            if fd >= 0:
                os.close(fd)
        self.fd_a = self.fd_b = -1

    def delete(self) -> None:
        """Remove the link from a running network."""
        self.stop()
        super().delete()


class PairControl(Protocol):
    """Cuts and restores pairs of devices in whatever moves the channel's frames."""

    def is_up(self, a: str, b: str) -> bool:
        """Whether at least one direction is not cut."""

    def set_up(self, a: str, b: str, up: bool) -> None:
        """Restore or cut both directions. Repeating a call changes nothing."""


class FarEnds(list[Any]):
    """The far ends of an interface's links on a channel. Mininet's `net` prints them like one interface."""

    def __str__(self) -> str:
        return ",".join(map(str, self))


class TapChannel:
    """A shared channel with one TAP per member. `fds` maps device names to descriptors until `stop`."""

    def __init__(self, name: str, nodes: Iterable[Any], macs: Iterable[str], **params: Any) -> None:
        self.name = name
        self.fds: dict[str, int] = {}
        self.interfaces: list[Interface] = []
        self.control: PairControl | None = None
        try:
            for node, mac in zip(nodes, macs, strict=True):
                port = node.newPort()
                interface_name = short_name(node.name, f"-eth{port}")
                self.fds[node.name] = open_tap(namespace_of(node), interface_name)
                interface = Interface(
                    interface_name, node=node, port=port, mac=mac, moveIntfFn=_skip_move, **params
                )
                interface.channel = self
                interface.far_ends = FarEnds()
                self.interfaces.append(interface)
        except BaseException:
            self.stop()
            raise

    def stop(self) -> None:
        for fd in self.fds.values():
            os.close(fd)
        self.fds.clear()


def _skip_move(*_: object, **__: object) -> None:
    """Replaces Mininet's `moveIntf`, because the interface is already in its namespace."""


_LIMITS = frozenset((
    "bw", "delay", "jitter", "loss", "max_queue_size", "latency_ms", "speedup", "enable_ecn", "enable_red",
    "use_htb", "use_hfsc", "use_tbf", "gro", "txo", "rxo",
))  # fmt: skip
"""The parameters of Mininet's `TCLink`, which its other links ignore silently."""
