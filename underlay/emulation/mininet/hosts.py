"""Mininet hosts and bridges that start their shell only on first use.

Upstream Mininet configures each node through a shell, which is slow. These classes use netlink and need no
`mnexec`. `cmd`, `sendCmd` and the command line still work.
"""

from __future__ import annotations

import os
import zlib
from collections.abc import Sequence
from subprocess import PIPE, Popen
from typing import Any

from underlay.emulation.mininet import upstream
from underlay.errors import InputError
from underlay.kernel import rtnetlink
from underlay.kernel.congestion import CUBIC
from underlay.kernel.namespace import Namespace, end_processes


class _ShellAttribute:
    """An attribute of Mininet's Node that starts the shell when it is read."""

    def __set_name__(self, owner: type, name: str) -> None:
        self._key = f"_shell_{name}"

    def __get__(self, node: NamespaceNode, owner: type) -> Any:
        node.ensure_shell()
        return node.__dict__.get(self._key)

    def __set__(self, node: NamespaceNode, value: object) -> None:
        node.__dict__[self._key] = value


class NamespaceNode(upstream.Node):
    """Base of hosts and bridges. List it before the Mininet class among the bases."""

    isSetup = True  # Mininet looks for mnexec and ifconfig otherwise

    shell = _ShellAttribute()
    pid = _ShellAttribute()
    stdin = _ShellAttribute()
    stdout = _ShellAttribute()
    pollOut = _ShellAttribute()

    def __init__(self, name: str, **params: Any) -> None:
        if not params.get("inNamespace", True):
            raise InputError(
                "this class of node always has a namespace of its own", key=name, hint="use mininet.node.Node"
            )
        self._shell_wanted = False
        self._children: list[Popen[bytes]] = []
        self.namespace = Namespace.open()
        """The node's network namespace. A forked child that enters it is killed with the network."""
        try:
            super().__init__(name, **params)
        except BaseException:
            self.terminate()
            raise

    @property
    def interfaces(self) -> list[Any]:
        """Our interfaces by port number."""
        return list(self.intfList())

    def connectionsTo(self, node: Any) -> list[tuple[Any, Any]]:
        """Our end and the far end of each link to `node`, including those on channels."""
        links = []
        for interface in self.interfaces:
            if getattr(interface, "channel", None):
                links += [far_end.link for far_end in interface.far_ends]
            elif interface.link:
                links.append(interface.link)
        return [
            (near, far)
            for link in links
            for near, far in ((link.intf1, link.intf2), (link.intf2, link.intf1))
            if near.node is self and far.node is node
        ]

    # ------------------------------------------------------------------------------------ shell and processes

    def startShell(self, mnopts: str | None = None) -> None:
        """Do nothing. Mininet's constructor calls this, but `ensure_shell` starts the shell."""

    def ensure_shell(self) -> None:
        """Start the shell, unless it was started before or the node is closed."""
        if not self._shell_wanted and not self.namespace.closed:
            self._shell_wanted = True
            super().startShell()

    def sendCmd(self, *args: Any, **kwargs: Any) -> None:
        """Type a command into the shell, as in Mininet; `printPid` works without mnexec."""
        self.namespace.flush()
        if kwargs.pop("printPid", False):
            is_one_list = len(args) == 1 and isinstance(args[0], list)
            words = args[0] if is_one_list else args
            args = (_PRINT_PID + " ".join(str(word) for word in words),)
        super().sendCmd(*args, **kwargs)

    def popen(self, *args: Any, **kwargs: Any) -> Popen[bytes]:
        """Start a program inside, as Mininet's `popen` does, but it ends when the node does.

        Args:
            args: a command as one string (split at blanks), one list, or several words.
            kwargs: for `subprocess.Popen`; output goes to pipes unless told otherwise; `shell` means $SHELL.
        """
        command = args[0] if len(args) == 1 else list(args)
        by_shell = kwargs.pop("shell", False)
        kwargs.pop("mncmd", None)
        if not isinstance(command, str):
            words = list(command)
        elif by_shell:
            words = [command]
        else:
            words = command.split()
        if by_shell:
            words = [os.environ.get("SHELL", "/bin/sh"), "-c", " ".join(words)]
        if self.privateDirs:  # they are mounted in the shell's mount namespace only
            words = ["nsenter", f"--mount=/proc/{self.pid}/ns/mnt", "--", *words]
        defaults: dict[str, Any] = {"stdout": PIPE, "stderr": PIPE, "start_new_session": True}
        return self._popen(words, **(defaults | kwargs))

    def _popen(self, cmd: Sequence[str], **params: Any) -> Popen[bytes]:
        """Start a process in the namespace. An `mnexec` command is Mininet starting the shell."""
        if cmd[0] == "mnexec":
            cmd = [*_SHELL_STARTER, *cmd[2:]]
            params["close_fds"] = True
        with self.namespace.enter():
            child = Popen(cmd, **params)
        self._children = [other for other in self._children if other.poll() is None]
        self._children.append(child)
        return child

    def terminate(self) -> None:
        """Kill all processes in the namespace and close it."""
        end_processes([self.namespace])
        self.close()

    def close(self) -> None:
        """Release the shell and the namespace. The node's processes must have been killed."""
        if self._shell_wanted and self.shell is not None:
            for nodes_by_fd in (upstream.Node.inToNode, upstream.Node.outToNode):
                nodes_by_fd.pop(self.stdout.fileno(), None)
            super().cleanup()
        for child in self._children:
            child.wait()
        self._children.clear()
        self.namespace.close()

    # ------------------------------------------------------------------------------------------ configuration

    def config(
        self,
        mac: str | None = None,
        ip: str | None = None,
        defaultRoute: str | None = None,
        lo: str = "up",
        **_params: Any,
    ) -> dict[str, Any]:
        """Configure the default interface through netlink. Takes Mininet's parameters."""
        results: dict[str, Any] = {}
        self.setParam(results, "setMAC", mac=mac)
        self.setParam(results, "setIP", ip=ip)
        self.setParam(results, "setDefaultRoute", defaultRoute=defaultRoute)
        if lo != "up":
            self.namespace.submit(rtnetlink.set_link(rtnetlink.LOOPBACK, up=False))
        return results

    def setARP(self, ip: str, mac: str) -> None:
        """A permanent neighbour entry on the default interface."""
        interface = self.defaultIntf()
        self.namespace.submit(rtnetlink.set_neighbour(self.namespace.index(interface.name), ip, mac))

    def setHostRoute(self, ip: str, intf: Any) -> None:
        """A route to one address, which is on that interface's link."""
        self.namespace.submit(rtnetlink.set_route(ip, index=self.namespace.index(str(intf))))

    def setDefaultRoute(self, intf: Any = None) -> None:
        """The default route: an interface, its name, or `"via <address> [dev <name>]"`."""
        words = str(intf or self.defaultIntf()).split()
        if len(words) == 1:
            words = ["dev", *words]
        keywords = words[::2]
        values = words[1::2]
        if len(keywords) != len(values) or not set(keywords) <= {"dev", "via"}:
            raise InputError(
                f"cannot read the default route {intf!r}",
                key=self.name,
                hint='use "via <address> [dev <name>]"',
            )
        options = dict(zip(keywords, values, strict=True))
        index = self.namespace.index(options["dev"]) if "dev" in options else None
        self.namespace.submit(rtnetlink.set_route("default", index=index, via=options.get("via")))

    def __repr__(self) -> str:
        addresses = ",".join(f"{interface.name}:{interface.IP()}" for interface in self.interfaces)
        # `self.pid` would start the shell.
        return f"<{type(self).__name__} {self.name}: {addresses} pid={self.__dict__.get('_shell_pid')}>"


class Host(NamespaceNode, upstream.Host):
    """A host."""

    has_ipv6 = False
    route_congestion_control: str | None = CUBIC
    """Overrides the choice of any program. See `default_congestion`."""


class Bridge(NamespaceNode, upstream.Switch):
    """A switch that is a Linux bridge in a namespace of its own: needs no Open vSwitch, and no controller."""

    controlIntf = None  # a switch in a namespace has none until Mininet makes a control network

    def __init__(self, name: str, stp: bool = False, **params: Any) -> None:
        """Set `stp` if the topology has loops."""
        self.stp = stp
        super().__init__(name, **{**params, "inNamespace": True})
        self.bridge = short_name(name)
        index = self.namespace.number(self.bridge)
        self.namespace.submit(rtnetlink.bridge(self.bridge, index, stp=stp), rtnetlink.no_ipv6_address(index))

    def defaultDpid(self, dpid: str | None = None) -> str:
        """Return `dpid` or "". A bridge has no datapath id, so its name need not contain a number."""
        return dpid or ""

    def addIntf(self, intf: Any, port: int | None = None, **kwargs: Any) -> None:
        """Add an interface as a port of the bridge, also at run time."""
        super().addIntf(intf, port=port, **kwargs)
        master = self.namespace.index(self.bridge)
        self.namespace.submit(rtnetlink.set_link(self.namespace.index(intf.name), master=master))

    def start(self, _controllers: object = ()) -> None:
        self.namespace.submit(rtnetlink.set_link(self.namespace.index(self.bridge), up=True))

    def stop(self, deleteIntfs: bool = True) -> None:
        """Stop forwarding. `terminate` removes the interfaces."""
        if not self.namespace.closed:
            self.namespace.submit(rtnetlink.set_link(self.namespace.index(self.bridge), up=False))


def namespace_of(node: Any) -> Namespace:
    """Return a node's namespace. For an upstream Mininet node, this is the namespace of its shell."""
    if not hasattr(node, "namespace"):
        node.namespace = Namespace.of_process(node.pid)
    namespace: Namespace = node.namespace
    return namespace


def short_name(name: str, suffix: str = "") -> str:
    """Return `name + suffix`, shortened with a hash if it exceeds the kernel's limit of 15 characters.

    >>> short_name("cam3", "-eth0"), short_name("birdhouse-by-the-pond", "-eth12")
    ('cam3-eth0', 'bird-796a-eth12')
    """
    if len(name + suffix) <= _NAME_MAX:
        return name + suffix
    digest = f"-{zlib.crc32(name.encode()) & 0xFFFF:04x}"
    return name[: _NAME_MAX - len(digest + suffix)] + digest + suffix


_NAME_MAX = 15

_SHELL_STARTER = (
    "unshare",
    "--mount",
    "sh",
    "-c",
    # Mount this namespace's /sys and start a new session, as mnexec does.
    'mount -t sysfs sysfs /sys 2>/dev/null; exec setsid "$@"',
    "sh",
)
_PRINT_PID = 'sh -c \'printf "\\001%d\\012" $$; exec "$@"\' sh '
