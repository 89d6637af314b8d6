"""A minimal rtnetlink client that configures links, addresses, routes and neighbours in batches.

Source: RFC 3549, rtnetlink(7), and `linux/{netlink,rtnetlink,if_link,neighbour,fib_rules}.h`.
"""

from __future__ import annotations

import errno
import os
import socket
import struct
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

BATCH = 64
"""Requests per send. Larger batches gain nothing, because the kernel's receive buffer is the limit."""

LOOPBACK = 1
"""Index of `lo`, the first interface of every namespace."""


LOCAL_TABLE = 255
"""The routing table that the kernel consults first. It has IPv6's routes for multicast."""

IPV4_FORWARDING, IPV4_SEND_REDIRECTS, IPV4_RP_FILTER = 1, 6, 8
"""IPv4 settings of an interface (`linux/ip.h`, IPV4_DEVCONF_*)."""


class NetlinkError(OSError):
    """The kernel rejected a request. Later requests of the batch may or may not have been applied."""


class Request(NamedTuple):
    """One encoded request, without its netlink header."""

    kind: int
    flags: int
    body: bytes
    what: str
    """For the error message: `"set link 101 up"`."""
    ignored_errors: tuple[int, ...] = ()
    """errno values that mean that the requested state already exists."""


class LinkState(NamedTuple):
    """An interface as the kernel sees it, `number` being its index; counters are cumulative."""

    number: int
    name: str
    up: bool
    mac: str
    rx_packets: int
    tx_packets: int
    tx_dropped: int


class RouteSocket:
    """A netlink socket in the network namespace of the thread that creates it. A context manager."""

    def __init__(self) -> None:
        self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
        self._socket.setsockopt(_SOL_NETLINK, _NETLINK_CAP_ACK, 1)
        self._socket.setsockopt(_SOL_NETLINK, _NETLINK_EXT_ACK, 1)

    def __enter__(self) -> RouteSocket:
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.close()

    def apply(self, requests: Sequence[Request]) -> None:
        """Apply `requests` in order. Raises NetlinkError for the first one that the kernel rejects."""
        for start in range(0, len(requests), BATCH):
            self._apply_batch(requests[start : start + BATCH])

    def links(self) -> dict[str, LinkState]:
        """Every interface of the namespace by name, with its counters, from one dump."""
        replies = self.dump(_RTM_GETLINK, _link_header(index=0))
        states = (_link_state(body) for body in replies)
        return {state.name: state for state in states}

    def addresses(self) -> dict[int, list[tuple[str, int]]]:
        """IPv4 addresses as `(address, prefix length)` by interface index."""
        by_interface: dict[int, list[tuple[str, int]]] = {}
        for body in self.dump(_RTM_GETADDR, _IFADDR.pack(socket.AF_INET, 0, 0, 0, 0)):
            _, prefix_length, _, _, index = _IFADDR.unpack_from(body)
            local = attributes(body, _IFADDR.size).get(_IFA_LOCAL)
            if local is not None:
                by_interface.setdefault(index, []).append((socket.inet_ntoa(local), prefix_length))
        return by_interface

    def dump(self, kind: int, body: bytes) -> Iterator[bytes]:
        """Send a dump request and yield the body of each reply."""
        self._socket.send(_with_header(kind, _NLM_F_REQUEST | _NLM_F_DUMP, body))
        while True:
            for answer, _, _, payload in messages(self._socket.recv(_RECEIVE_BYTES)):
                if answer == _NLMSG_DONE:
                    return
                if answer == _NLMSG_ERROR:
                    code = _error_code(payload)
                    raise NetlinkError(code, f"netlink dump failed: {os.strerror(code)}")
                yield payload

    def _apply_batch(self, requests: Sequence[Request]) -> None:
        """Send the requests at once, read all answers, and raise the first error that is not ignored."""
        self._socket.send(_encode_batch(requests))
        last = len(requests) - 1
        refusal: NetlinkError | None = None
        sequence = -1
        while sequence != last:
            for kind, flags, sequence, body in messages(self._socket.recv(_RECEIVE_BYTES)):
                if kind != _NLMSG_ERROR:
                    continue
                code = _error_code(body)
                if code == 0:  # an acknowledgement
                    continue
                request = requests[sequence]
                if refusal is None and code not in request.ignored_errors:
                    reason = _explanation(body, flags) or os.strerror(code)
                    refusal = NetlinkError(code, f"cannot {request.what}: {reason}")
        if refusal is not None:
            raise refusal


# --------------------------------------------------------------------------------------------------- requests


def veth(
    name: str, index: int, mac: str | None, peer: str, peer_index: int, peer_mac: str | None, peer_fd: int
) -> Request:
    """Create a veth pair between this namespace and the one of descriptor `peer_fd`."""
    far_end = _new_link(peer_index, peer, peer_mac) + _u32(_IFLA_NET_NS_FD, peer_fd)
    link_info = _text(_IFLA_INFO_KIND, "veth") + nest(_IFLA_INFO_DATA, attribute(_VETH_INFO_PEER, far_end))
    body = _new_link(index, name, mac) + nest(_IFLA_LINKINFO, link_info)
    return Request(_RTM_NEWLINK, _NLM_F_CREATE | _NLM_F_EXCL, body, f"create the veth pair {name} - {peer}")


def bridge(name: str, index: int, *, stp: bool = False) -> Request:
    """Create a bridge. `stp` enables the spanning tree protocol with the shortest forward delay."""
    options = _u32(_IFLA_BR_STP_STATE, int(stp)) + attribute(_IFLA_BR_MCAST_SNOOPING, b"\0")
    if stp:
        options += _u32(_IFLA_BR_FORWARD_DELAY, 2 * os.sysconf("SC_CLK_TCK"))
    link_info = _text(_IFLA_INFO_KIND, "bridge") + nest(_IFLA_INFO_DATA, options)
    body = _new_link(index, name) + nest(_IFLA_LINKINFO, link_info)
    return Request(_RTM_NEWLINK, _NLM_F_CREATE | _NLM_F_EXCL, body, f"create the bridge {name}")


def set_link(
    index: int,
    *,
    up: bool | None = None,
    mac: str | None = None,
    queue_frames: int | None = None,
    segments_max: int | None = None,
    master: int | None = None,
    name: str | None = None,
    namespace_fd: int | None = None,
    ipv4: Mapping[int, int] | None = None,
) -> Request:
    """Change an interface; None leaves a property as it is.

    Args:
        queue_frames: txqueuelen; on a TAP, how many frames may wait to be read.
        segments_max: how many TCP segments the kernel may hand it as one packet.
        master: index of the bridge it is a port of; 0 takes it off.
        namespace_fd: move it to this namespace, before the other changes.
        ipv4: per-interface settings, such as `IPV4_FORWARDING`.
    """
    if up is None:
        state = ""
        body = _link_header(index)
    elif up:
        state = " up"
        body = _link_header(index, flags=_IFF_UP, changed_flags=_IFF_UP)
    else:
        state = " down"
        body = _link_header(index, flags=0, changed_flags=_IFF_UP)
    if mac is not None:
        body += _mac(mac)
    numbers = {
        _IFLA_TXQLEN: queue_frames,
        _IFLA_GSO_MAX_SEGS: segments_max,
        _IFLA_MASTER: master,
        _IFLA_NET_NS_FD: namespace_fd,
    }
    for kind, number in numbers.items():
        if number is not None:
            body += _u32(kind, number)
    if name is not None:
        body += _text(_IFLA_IFNAME, name)
    if ipv4:
        body += _ipv4_settings(ipv4)
    return Request(_RTM_SETLINK, 0, body, f"set link {index}{state}")


def no_ipv6_address(index: int) -> Request:
    """Disable an interface's link-local address, so that the kernel sends no IPv6 traffic by itself.

    This avoids /proc/sys, which is slow with many namespaces. A kernel without IPv6 is not an error.
    """
    setting = attribute(_IFLA_INET6_ADDR_GEN_MODE, bytes((_IN6_ADDR_GEN_MODE_NONE,)))
    body = _link_header(index)
    body += nest(_IFLA_AF_SPEC, nest(socket.AF_INET6, setting))
    return Request(_RTM_SETLINK, 0, body, f"keep IPv6 off link {index}", (errno.EAFNOSUPPORT,))


def delete_link(index: int) -> Request:
    """Delete an interface, and the peer of a veth, if it exists."""
    return Request(
        _RTM_DELLINK, 0, _link_header(index), f"delete link {index}", ignored_errors=(errno.ENODEV,)
    )


def add_address(index: int, address: str, prefix_length: int) -> Request:
    """Add an address to an interface, unless it is present. An IPv6 address is usable at once."""
    return _address(_RTM_NEWADDR, _NLM_F_CREATE | _NLM_F_REPLACE, index, address, prefix_length)


def delete_address(index: int, address: str, prefix_length: int) -> Request:
    """Remove an IPv4 address from an interface, if it is present."""
    return _address(_RTM_DELADDR, 0, index, address, prefix_length)


def set_route(
    destination: str,
    *,
    index: int | None = None,
    via: str | None = None,
    source: str | None = None,
    congestion_control: str | None = None,
    rto_min_s: float | None = None,
    table: int | None = None,
) -> Request:
    """Add or replace the route to `destination` through interface `index`.

    Args:
        destination: an address, `"address/prefix length"`, or `"default"` for IPv4.
        via: next hop. With an `index` it is marked as on-link. For IPv6 it must be link-local.
        source: preferred source address.
        congestion_control: algorithm for the TCP connections that use this route.
        rto_min_s: their least retransmission timeout. The kernel heeds it only if it is locked.
        table: a routing table other than the main one.
    """
    network, prefix_length = _network(destination)
    family = _family(network)
    onlink = via is not None and index is not None and family == socket.AF_INET
    scope = _RT_SCOPE_UNIVERSE if via is not None else _RT_SCOPE_LINK
    body = _RTMSG.pack(
        family,
        prefix_length,
        0,  # source prefix length
        0,  # type of service
        _RT_TABLE_MAIN,
        _RTPROT_STATIC,
        scope,
        _RTN_UNICAST,
        _RTNH_F_ONLINK if onlink else 0,
    )
    if prefix_length:
        body += _ip(_RTA_DST, network)
    if via is not None:
        body += _ip(_RTA_GATEWAY, via)
    if index is not None:
        body += _u32(_RTA_OIF, index)
    if source is not None:
        body += _ip(_RTA_PREFSRC, source)
    if table is not None:
        body += _u32(_RTA_TABLE, table)
    metrics = b""
    if congestion_control:
        metrics += _text(_RTAX_CC_ALGO, congestion_control)
    if rto_min_s is not None:
        metrics += _u32(_RTAX_LOCK, 1 << _RTAX_RTO_MIN) + _u32(_RTAX_RTO_MIN, round(rto_min_s * 1e3))
    if metrics:
        body += nest(_RTA_METRICS, metrics)
    hop = f" via {via}" if via is not None else ""
    return Request(
        _RTM_NEWROUTE, _NLM_F_CREATE | _NLM_F_REPLACE, body, f"route {destination}{hop} dev {index}"
    )


def delete_route(destination: str) -> Request:
    """Delete the main table's route to `destination`, if it exists."""
    network, prefix_length = _network(destination)
    body = _RTMSG.pack(_family(network), prefix_length, 0, 0, _RT_TABLE_MAIN, 0, _RT_SCOPE_NOWHERE, 0, 0)
    if prefix_length:
        body += _ip(_RTA_DST, network)
    return Request(_RTM_DELROUTE, 0, body, f"delete route {destination}", (errno.ESRCH,))


def add_fallback_rules(port: int, table: int) -> list[Request]:
    """Make the host's own packets from or to `port` use `table` if the main table has no route."""
    # A rule's header has the layout of a route's, with the action in place of the type.
    rule = _RTMSG.pack(socket.AF_INET, 0, 0, 0, 0, 0, 0, _FR_ACT_TO_TBL, 0)
    rule += _u32(_FRA_PRIORITY, _AFTER_MAIN_TABLE) + _u32(_FRA_TABLE, table) + _text(_FRA_IIFNAME, "lo")
    ports = _PORT_RANGE.pack(port, port)
    return [
        Request(_RTM_NEWRULE, _NLM_F_CREATE, rule + attribute(end, ports), f"add a rule for port {port}")
        for end in (_FRA_SPORT_RANGE, _FRA_DPORT_RANGE)
    ]


def set_neighbour(index: int, address: str, mac: str) -> Request:
    """Add a permanent neighbour entry, so that `address` needs no ARP or neighbour discovery."""
    body = (
        _NDMSG.pack(_family(address), index, _NUD_PERMANENT, 0, 0)
        + _ip(_NDA_DST, address)
        + attribute(_NDA_LLADDR, _mac_bytes(mac))
    )
    return Request(
        _RTM_NEWNEIGH, _NLM_F_CREATE | _NLM_F_REPLACE, body, f"set neighbour {address} on link {index}"
    )


# ---------------------------------------------------------------------------------------------------- packing


def _encode_batch(requests: Sequence[Request]) -> bytes:
    """Encode requests as one datagram. The sequence number of each is its position."""
    parts: list[bytes] = []
    for sequence, request in enumerate(requests):
        flags = request.flags | _NLM_F_REQUEST
        # Errors are always reported, so only the last request needs an acknowledgement.
        if sequence == len(requests) - 1:
            flags |= _NLM_F_ACK
        parts.append(_with_header(request.kind, flags, request.body, sequence))
    return b"".join(parts)


def _with_header(kind: int, flags: int, body: bytes, sequence: int = 0) -> bytes:
    return _HEADER.pack(_HEADER.size + len(body), kind, flags, sequence, 0) + body


def _link_header(index: int, *, flags: int = 0, changed_flags: int = 0) -> bytes:
    return _IFINFO.pack(socket.AF_UNSPEC, 0, index, flags, changed_flags)


def _new_link(index: int, name: str, mac: str | None = None) -> bytes:
    """The part of a request that identifies the interface to create."""
    body = _link_header(index) + _text(_IFLA_IFNAME, name)
    if mac:
        body += _mac(mac)
    return body


def _address(kind: int, flags: int, index: int, address: str, prefix_length: int) -> Request:
    family = _family(address)
    address_flags = _IFA_F_NODAD if family == socket.AF_INET6 else 0
    body = _IFADDR.pack(family, prefix_length, address_flags, _RT_SCOPE_UNIVERSE, index)
    body += _ip(_IFA_LOCAL, address) + _ip(_IFA_ADDRESS, address)
    # A /31 or /32 network has no broadcast address.
    if kind == _RTM_NEWADDR and family == socket.AF_INET and prefix_length < 31:
        host_bits = (1 << (32 - prefix_length)) - 1
        broadcast = int.from_bytes(socket.inet_aton(address)) | host_bits
        body += attribute(_IFA_BROADCAST, broadcast.to_bytes(4))
    verb = "set" if kind == _RTM_NEWADDR else "delete"
    ignored_errors = (errno.EADDRNOTAVAIL,) if kind == _RTM_DELADDR else ()
    return Request(
        kind, flags, body, f"{verb} address {address}/{prefix_length} on link {index}", ignored_errors
    )


def _network(destination: str) -> tuple[str, int]:
    if destination == "default":
        return "0.0.0.0", 0
    address, _, length = destination.partition("/")
    if length:
        return address, int(length)
    return address, 32 if _family(address) == socket.AF_INET else 128


def _family(address: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def _ipv4_settings(settings: Mapping[int, int]) -> bytes:
    values = b"".join(_u32(number, value) for number, value in settings.items())
    return nest(_IFLA_AF_SPEC, nest(socket.AF_INET, nest(_IFLA_INET_CONF, values)))


def attribute(kind: int, payload: bytes) -> bytes:
    """One attribute, padded to a multiple of 4 bytes."""
    header = _ATTRIBUTE.pack(_ATTRIBUTE.size + len(payload), kind)
    padding = b"\0" * (-len(payload) % 4)
    return header + payload + padding


def nest(kind: int, inner: bytes) -> bytes:
    """An attribute that holds attributes."""
    return attribute(kind | _NLA_F_NESTED, inner)


def _u32(kind: int, value: int) -> bytes:
    return _U32_ATTRIBUTE.pack(_U32_ATTRIBUTE.size, kind, value)


def _text(kind: int, text: str) -> bytes:
    return attribute(kind, text.encode() + b"\0")


def _ip(kind: int, address: str) -> bytes:
    return attribute(kind, socket.inet_pton(_family(address), address))


def _mac(address: str) -> bytes:
    return attribute(_IFLA_ADDRESS, _mac_bytes(address))


def _mac_bytes(address: str) -> bytes:
    return bytes.fromhex(address.replace(":", ""))


# -------------------------------------------------------------------------------------------------- unpacking


def messages(data: bytes) -> Iterator[tuple[int, int, int, bytes]]:
    """`(kind, flags, sequence, body)` of each message in a datagram."""
    offset = 0
    while offset < len(data):
        length, kind, flags, sequence, _ = _HEADER.unpack_from(data, offset)
        yield kind, flags, sequence, data[offset + _HEADER.size : offset + length]
        padding = -length % 4
        offset += length + padding


def attributes(body: bytes, offset: int) -> dict[int, bytes]:
    """Payloads by kind, of the attributes that begin at `offset`."""
    by_type = {}
    while offset + _ATTRIBUTE.size <= len(body):
        length, kind = _ATTRIBUTE.unpack_from(body, offset)
        by_type[kind & ~_NLA_F_NESTED] = body[offset + _ATTRIBUTE.size : offset + length]
        padding = -length % 4
        offset += length + padding
    return by_type


def _error_code(body: bytes) -> int:
    """The errno value in an error message."""
    negated_code: int = _INT.unpack_from(body)[0]
    return -negated_code


def _explanation(body: bytes, flags: int) -> str:
    """Return the text of an error message (NETLINK_EXT_ACK), or an empty string."""
    if not flags & _NLM_F_ACK_TLVS:
        return ""
    # The attributes follow the error code and a copy of the request's header.
    offset = _INT.size + _HEADER.size
    text = attributes(body, offset).get(_NLMSGERR_ATTR_MSG, b"")
    return text.rstrip(b"\0").decode(errors="replace")


def _link_state(body: bytes) -> LinkState:
    _, _, index, flags, _ = _IFINFO.unpack_from(body)
    values = attributes(body, _IFINFO.size)
    rx_packets, tx_packets, *_, tx_dropped = _COUNTERS.unpack_from(values[_IFLA_STATS64])
    return LinkState(
        number=index,
        name=values[_IFLA_IFNAME].rstrip(b"\0").decode(),
        up=bool(flags & _IFF_UP),
        mac=values.get(_IFLA_ADDRESS, b"").hex(":"),
        rx_packets=rx_packets,
        tx_packets=tx_packets,
        tx_dropped=tx_dropped,
    )


# ----------------------------------------------------------------------------------- the kernel's own numbers

_HEADER = struct.Struct("=IHHII")  # nlmsghdr: length, type, flags, sequence, port
_IFINFO = struct.Struct("=BxHiII")  # ifinfomsg: family, type, index, flags, change mask
_IFADDR = struct.Struct("=BBBBI")  # ifaddrmsg: family, prefix length, flags, scope, index
# rtmsg: family, dst length, src length, tos, table, protocol, scope, type, flags
_RTMSG = struct.Struct("=BBBBBBBBI")
_NDMSG = struct.Struct("=BxxxiHBB")  # ndmsg: family, index, state, flags, type
_ATTRIBUTE = struct.Struct("=HH")  # nlattr: length, type
_U32_ATTRIBUTE = struct.Struct("=HHI")
_COUNTERS = struct.Struct("=8Q")  # the head of rtnl_link_stats64
_PORT_RANGE = struct.Struct("=HH")  # fib_rule_port_range: first, last
_INT = struct.Struct("=i")
_RECEIVE_BYTES = 1 << 17

_SOL_NETLINK, _NETLINK_CAP_ACK, _NETLINK_EXT_ACK = 270, 10, 11
_NLMSG_ERROR, _NLMSG_DONE = 2, 3
_NLM_F_REQUEST, _NLM_F_ACK, _NLM_F_ACK_TLVS, _NLM_F_DUMP = 0x1, 0x4, 0x200, 0x300
_NLM_F_REPLACE, _NLM_F_EXCL, _NLM_F_CREATE = 0x100, 0x200, 0x400
_NLA_F_NESTED, _NLMSGERR_ATTR_MSG = 0x8000, 1

_RTM_NEWLINK, _RTM_DELLINK, _RTM_GETLINK, _RTM_SETLINK = 16, 17, 18, 19
_RTM_NEWADDR, _RTM_DELADDR, _RTM_GETADDR = 20, 21, 22
_RTM_NEWROUTE, _RTM_DELROUTE = 24, 25
_RTM_NEWNEIGH, _RTM_NEWRULE = 28, 32

_IFF_UP = 1
_IFLA_ADDRESS, _IFLA_IFNAME, _IFLA_MASTER, _IFLA_TXQLEN = 1, 3, 10, 13
_IFLA_LINKINFO, _IFLA_STATS64, _IFLA_AF_SPEC, _IFLA_NET_NS_FD = 18, 23, 26, 28
_IFLA_GSO_MAX_SEGS = 40
_IFLA_INFO_KIND, _IFLA_INFO_DATA, _VETH_INFO_PEER, _IFLA_INET_CONF = 1, 2, 1, 1
_IFLA_BR_FORWARD_DELAY, _IFLA_BR_STP_STATE, _IFLA_BR_MCAST_SNOOPING = 1, 5, 23
_IFLA_INET6_ADDR_GEN_MODE, _IN6_ADDR_GEN_MODE_NONE = 8, 1
_IFA_ADDRESS, _IFA_LOCAL, _IFA_BROADCAST, _IFA_F_NODAD = 1, 2, 4, 2
_RTA_DST, _RTA_OIF, _RTA_GATEWAY, _RTA_PREFSRC, _RTA_METRICS, _RTA_TABLE = 1, 4, 5, 7, 8, 15
_RTAX_LOCK, _RTAX_RTO_MIN, _RTAX_CC_ALGO = 1, 13, 16
_RT_TABLE_MAIN, _RTPROT_STATIC, _RTN_UNICAST, _RTNH_F_ONLINK = 254, 4, 1, 4
_RT_SCOPE_UNIVERSE, _RT_SCOPE_LINK, _RT_SCOPE_NOWHERE = 0, 253, 255
_NDA_DST, _NDA_LLADDR, _NUD_PERMANENT = 1, 2, 0x80
_FRA_IIFNAME, _FRA_PRIORITY, _FRA_TABLE, _FRA_SPORT_RANGE, _FRA_DPORT_RANGE = 3, 6, 15, 23, 24
_FR_ACT_TO_TBL = 1
_AFTER_MAIN_TABLE = 32768  # The built-in rules have priorities up to 32767.
