"""Shows each pair of neighbours on a channel as a Mininet link.

Mininet cuts a link by taking both its interfaces down. On a channel, one interface serves all of a device's
neighbours, so that would cut them all. The ends of these links ask the channel to cut only their pair.
"""

from __future__ import annotations

from typing import Any

from underlay.emulation.mininet import upstream
from underlay.emulation.mininet.links import Interface, TapChannel
from underlay.errors import BirdhouseError, Unavailable


class ChannelLink(upstream.Link):
    """Two members of a channel that are in range of each other."""

    def __init__(self, channel: TapChannel, first: Interface, second: Interface) -> None:
        # Mininet's constructor is not called, because it would create interfaces.
        self.channel = channel
        self.intf1 = ChannelEnd(self, first)
        self.intf2 = ChannelEnd(self, second)
        self._pair: tuple[str, str] = first.node.name, second.node.name
        for end, far_end in ((self.intf1, self.intf2), (self.intf2, self.intf1)):
            end.interface.far_ends.append(far_end)
            _update_link(end.interface)

    @property
    def name(self) -> str:
        return "-".join(self._pair)

    def is_up(self) -> bool:
        return self.channel.control is None or self.channel.control.is_up(*self._pair)

    def set_up(self, up: bool) -> None:
        """Restore or cut the pair. Raises Unavailable if the channel has no `control`."""
        if self.channel.control is None:
            raise Unavailable(f"the channel {self.channel.name} is not part of a running network")
        self.channel.control.set_up(*self._pair, up)

    def stop(self) -> None:
        """Do nothing, because the channel owns the interfaces."""

    def delete(self) -> None:
        """Cut the pair, and stop listing it. The interfaces stay for the other neighbours."""
        if self.channel.control is not None:
            self.set_up(False)
        for end, far_end in ((self.intf1, self.intf2), (self.intf2, self.intf1)):
            end.interface.far_ends.remove(far_end)
            _update_link(end.interface)


class ChannelEnd:
    """An interface as the end of one `ChannelLink`. Going up or down affects only that link."""

    __slots__ = ("interface", "link")

    def __init__(self, link: ChannelLink, interface: Interface) -> None:
        self.link = link
        self.interface = interface

    def ifconfig(self, *args: str) -> str:
        """As in Mininet, `"up"` and `"down"` return an error message or an empty string."""
        if args not in (("up",), ("down",)):
            return self.interface.ifconfig(*args)
        try:
            self.link.set_up(args == ("up",))
        except BirdhouseError as error:
            return str(error)
        return ""

    def isUp(self, setUp: bool = False) -> bool:
        if setUp:
            self.ifconfig("up")
        return self.link.is_up() and self.interface.isUp()

    def __getattr__(self, name: str) -> Any:
        return getattr(self.interface, name)

    def __eq__(self, other: object) -> bool:
        """Mininet looks for an interface among the ends of its link."""
        return other is self or other is self.interface

    def __hash__(self) -> int:
        return hash(self.interface)

    def __str__(self) -> str:
        return str(self.interface)

    def __repr__(self) -> str:
        return repr(self.interface)


class _LinkToMany:
    """The `link` of an interface that has several neighbours."""

    def __init__(self, interface: Interface) -> None:
        self.intf1 = interface
        self.intf2 = interface.far_ends


def _update_link(interface: Interface) -> None:
    match interface.far_ends:
        case []:
            interface.link = None
        case [far_end]:
            interface.link = far_end.link
        case _:
            interface.link = _LinkToMany(interface)
