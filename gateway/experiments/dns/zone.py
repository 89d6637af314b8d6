"""Builds authoritative DNS responses from the registry, without I/O.

The zone covers its domain and the in-addr.arpa zones of the network. Other domains, zone transfers and
updates are refused.

Source: RFC 1034, 1035, 2308 (negative answers), 2782 (SRV), 6891 (EDNS), 8020 (NXDOMAIN), 8482 (ANY).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Literal

import dns.exception
import dns.flags
import dns.message
import dns.name
import dns.opcode
import dns.rcode
import dns.rdata
import dns.rdataclass
import dns.reversename
from dns.rdatatype import RdataType
from dns.rdtypes.ANY.NS import NS
from dns.rdtypes.ANY.PTR import PTR
from dns.rdtypes.ANY.SOA import SOA
from dns.rdtypes.ANY.TXT import TXT
from dns.rdtypes.IN.A import A
from dns.rdtypes.IN.SRV import SRV
from dns.rrset import from_rdata_list

from gateway.experiments.dns.messages import labels_of
from gateway.experiments.dns.registry import Entry, Labels, Registry
from underlay.plan import DOMAIN

QUERY_BYTES_MAX = 4096
"""Longer queries get FORMERR without being parsed."""
_TTL_S = 5
"""The maximum TTL. The device's remaining lease also limits it."""
_NEGATIVE_TTL_S = 1
"""The TTL of negative answers."""
_UDP_BYTES_MAX = 1232
"""Caps UDP responses regardless of the client's limit, to avoid fragmentation."""

_HEADER_BYTES = 12
# The parts of a header that are read without parsing the message (RFC 1035, 4.1.1).
_QUERY_ID = slice(0, 2)
_FLAGS_BYTE = 2
_QUESTION_COUNT = slice(4, 6)
_RESPONSE_FLAG = 0x80
_OPCODE_BITS = 0x78
_RECURSION_DESIRED_FLAG = 0x01

_UDP_BYTES = 512
_TCP_BYTES = 0xFFFF
_IN = dns.rdataclass.IN
_TRANSFERS = (RdataType.AXFR, RdataType.IXFR)
_NO_DATA_TYPES = range(128, 255)
"""Meta-types other than ANY and OPT (RFC 6895, 3.1). They never have records."""

Records = dict[RdataType, tuple[int, list[dns.rdata.Rdata]]]
"""The records at one name: the TTL in seconds and the data, by type."""


class Zone:
    """The zone. `addresses` maps devices to IPv4 addresses; `servers` are the name servers' devices."""

    def __init__(self, registry: Registry, addresses: Mapping[str, str], servers: Sequence[str]) -> None:
        self._registry = registry
        self._addresses = addresses
        self._servers = tuple(servers)
        self._origin = dns.name.from_text(DOMAIN)
        self._reverse = tuple(dns.name.from_text(zone) for zone in reverse_zones(addresses.values()))
        self._pointers: dict[Labels, str] = {}
        """Devices by the labels of their in-addr.arpa name."""
        self._under: dict[Labels, list[str]] = {}
        """The devices at or below each in-addr.arpa name."""
        for device, ip in addresses.items():
            labels = dns.reversename.from_address(ip).labels
            self._pointers[labels] = device
            for n in range(len(labels) - 3):  # from the address to its first octet
                self._under.setdefault(labels[n:], []).append(device)

    def answer(
        self, wire: bytes, over: Literal["udp", "tcp"], now: float, settled: bool = True
    ) -> bytes | None:
        """Return the response, or None if `wire` is itself a response or is shorter than a header.

        Until the registry is `settled`, unknown names get SERVFAIL, so that resolvers try the next server.
        """
        if len(wire) < _HEADER_BYTES or wire[_FLAGS_BYTE] & _RESPONSE_FLAG:
            return None
        opcode = (wire[_FLAGS_BYTE] & _OPCODE_BITS) >> 3
        if opcode != dns.opcode.QUERY:
            return _header(wire, dns.rcode.NOTIMP)
        has_one_question = wire[_QUESTION_COUNT] == b"\0\1"
        if len(wire) > QUERY_BYTES_MAX or not has_one_question:
            return _header(wire, dns.rcode.FORMERR)
        try:
            query = dns.message.from_wire(wire)
        except dns.message.UnknownTSIGKey:
            return _header(wire, dns.rcode.NOTAUTH)
        except Exception:  # any parser failure on untrusted bytes means a malformed query
            return _header(wire, dns.rcode.FORMERR)
        response = dns.message.make_response(query, our_payload=_UDP_BYTES_MAX, pad=0)
        # `edns` is the EDNS version, or -1 without EDNS. Only version 0 is supported.
        if query.edns > 0:
            response.set_rcode(dns.rcode.BADVERS)
        else:
            self._fill(response, now, settled)
        return _fitted(response, self._bytes_max(query, over))

    def _bytes_max(self, query: dns.message.Message, over: Literal["udp", "tcp"]) -> int:
        if over == "tcp":
            return _TCP_BYTES
        if query.edns < 0:
            return _UDP_BYTES
        return max(_UDP_BYTES, min(query.payload, _UDP_BYTES_MAX))

    def _fill(self, response: dns.message.Message, now: float, settled: bool) -> None:
        question = response.question[0]
        name = question.name
        kind = question.rdtype
        origin = self._zone_of(name)
        ordinary = question.rdclass == _IN and kind not in _TRANSFERS
        if ordinary and origin is None and self._is_bare_host(name):
            # glibc tries `cam9.` after `cam9.<domain>`, and reports REFUSED as a temporary failure.
            response.set_rcode(dns.rcode.NXDOMAIN)
            return
        if origin is None or not ordinary:
            response.set_rcode(dns.rcode.REFUSED)
            return
        if kind == RdataType.OPT or (kind in _NO_DATA_TYPES):
            response.set_rcode(dns.rcode.NOTIMP)
            return
        response.flags |= dns.flags.AA
        records, exists = self._records(origin, name, now)
        if not exists and not settled:
            response.flags &= ~dns.flags.AA
            response.set_rcode(dns.rcode.SERVFAIL)
            return
        wanted = {
            record_type: record_set
            for record_type, record_set in records.items()
            if kind in (record_type, RdataType.ANY)
        }
        for ttl_s, data in wanted.values():
            turn = response.id % len(data)  # rotate, because many clients use the first record
            response.answer.append(from_rdata_list(name, ttl_s, data[turn:] + data[:turn]))
            self._add_targets(response, data, now)
        if not wanted:
            if not exists:
                response.set_rcode(dns.rcode.NXDOMAIN)
            response.authority.append(from_rdata_list(origin, _NEGATIVE_TTL_S, [self._soa(origin)]))

    def _add_targets(self, response: dns.message.Message, data: list[dns.rdata.Rdata], now: float) -> None:
        """Add the addresses of SRV and NS targets, which saves the client a query."""
        for rdata in data:
            target = getattr(rdata, "target", None)
            if rdata.rdtype not in (RdataType.SRV, RdataType.NS) or target is None:
                continue
            records, _ = self._records(self._origin, target, now)
            addresses = records.get(RdataType.A)
            if addresses is not None and not any(rrset.name == target for rrset in response.additional):
                response.additional.append(from_rdata_list(target, *addresses))

    def _is_bare_host(self, name: dns.name.Name) -> bool:
        """Whether the name is a single label, such as `cam9.`, with none of our zones below it.

        NXDOMAIN for a parent of our zones would deny those zones too (RFC 8020).
        """
        zones = self._origin, *self._reverse
        # The second label is the empty root.
        return len(name.labels) == 2 and not any(zone.is_subdomain(name) for zone in zones)

    def _zone_of(self, name: dns.name.Name) -> dns.name.Name | None:
        for origin in (self._origin, *self._reverse):
            if name.is_subdomain(origin):
                return origin
        return None

    def _records(self, origin: dns.name.Name, name: dns.name.Name, now: float) -> tuple[Records, bool]:
        """Return the records at `name`, and whether the name exists."""
        records: Records = {}
        if name == origin:
            records[RdataType.SOA] = _TTL_S, [self._soa(origin)]
            records[RdataType.NS] = _TTL_S, [self._ns(server) for server in self._servers]
            return records, True
        labels = tuple(label.lower() for label in name.labels)
        if origin is not self._origin:
            return self._reverse_records(labels, now)
        relative_name = labels[: -len(origin.labels)]
        return self._forward_records(relative_name, now)

    def _reverse_records(self, labels: Labels, now: float) -> tuple[Records, bool]:
        """`_records` for a reverse zone, which maps addresses to host names."""
        records: Records = {}
        device = self._pointers.get(labels)
        entry = None if device is None else self._registry.entry(device, now)
        if entry is not None:
            pointer = PTR(_IN, RdataType.PTR, self._host(entry.announced.name))
            records[RdataType.PTR] = self._ttl_s([entry], now), [pointer]
        exists = any(self._registry.entry(other, now) for other in self._under.get(labels, ()))
        return records, exists

    def _forward_records(self, relative_name: Labels, now: float) -> tuple[Records, bool]:
        """`_records` for a name under the zone's domain."""
        records: Records = {}
        entries = self._registry.at(relative_name, now)
        holder = self._registry.holder(relative_name, now)
        self._add_addresses(records, relative_name, entries, now)
        services: list[dns.rdata.Rdata] = []
        for entry in entries:
            for service in entry.announced.services:
                if labels_of(service.name) == relative_name:
                    host = self._host(entry.announced.name)
                    services.append(
                        SRV(_IN, RdataType.SRV, priority=0, weight=1, port=service.port, target=host)
                    )
        if services:
            records[RdataType.SRV] = self._ttl_s(entries, now), services
        if holder is not None and holder.announced.texts:
            texts = tuple(text.encode("utf-8", "surrogatepass") for text in holder.announced.texts)
            records[RdataType.TXT] = self._ttl_s([holder], now), [TXT(_IN, RdataType.TXT, texts)]
        return records, self._registry.exists(relative_name, now)

    def _add_addresses(
        self, records: Records, relative_name: Labels, entries: list[Entry], now: float
    ) -> None:
        """Add an A record for each device with this name or alias."""
        hosts = [
            entry
            for entry in entries
            if relative_name in map(labels_of, (entry.announced.name, *entry.announced.aliases))
        ]
        if hosts:
            data: list[dns.rdata.Rdata] = [
                A(_IN, RdataType.A, self._addresses[entry.device]) for entry in hosts
            ]
            records[RdataType.A] = self._ttl_s(hosts, now), data

    def _ttl_s(self, entries: list[Entry], now: float) -> int:
        """Limit the TTL to the shortest remaining lease."""
        remaining_s = [int(entry.until_s - now) for entry in entries]
        return max(0, min(_TTL_S, *remaining_s))

    def _host(self, name: str) -> dns.name.Name:
        return dns.name.from_text(name, self._origin)

    def _soa(self, origin: dns.name.Name) -> dns.rdata.Rdata:
        # There are no secondaries, so refresh, retry and expire are placeholders.
        return SOA(
            _IN,
            RdataType.SOA,
            mname=self._host(self._servers[0]),
            rname=self._host("hostmaster"),
            serial=self._registry.changes & 0xFFFF_FFFF,
            refresh=_TTL_S,
            retry=_TTL_S,
            expire=_TTL_S,
            minimum=_NEGATIVE_TTL_S,
        )

    def _ns(self, server: str) -> dns.rdata.Rdata:
        return NS(_IN, RdataType.NS, self._host(server))


def reverse_zones(ips: Iterable[str]) -> tuple[str, ...]:
    """The smallest in-addr.arpa zones that hold these addresses, one for each first octet.

    >>> reverse_zones(["10.77.0.1", "10.77.0.2", "127.0.1.1"])
    ('0.77.10.in-addr.arpa.', '1.0.127.in-addr.arpa.')
    >>> reverse_zones(["10.77.0.1", "10.78.0.1"])
    ('10.in-addr.arpa.',)
    """
    # For each first octet, keep the leading octets that all its addresses share.
    common: dict[str, list[str]] = {}
    for ip in ips:
        octets = ip.split(".")[:3]
        known = common.setdefault(octets[0], octets)
        shared_count = 0
        while shared_count < min(len(known), 3) and known[shared_count] == octets[shared_count]:
            shared_count += 1
        common[octets[0]] = known[:shared_count]
    return tuple(".".join((*reversed(octets), "in-addr.arpa.")) for octets in common.values())


def _header(wire: bytes, rcode: dns.rcode.Rcode) -> bytes:
    """Build a header-only response to a query that was not parsed."""
    copied_flags = wire[_FLAGS_BYTE] & (_OPCODE_BITS | _RECURSION_DESIRED_FLAG)
    section_counts = bytes(8)  # all four sections are empty
    return wire[_QUERY_ID] + bytes((_RESPONSE_FLAG | copied_flags, rcode)) + section_counts


def _fitted(response: dns.message.Message, bytes_max: int) -> bytes:
    """Encode within `bytes_max`: drop the additional section first, then truncate."""
    try:
        return response.to_wire(max_size=bytes_max)
    except dns.exception.TooBig:
        response.additional.clear()
    try:
        return response.to_wire(max_size=bytes_max)
    except dns.exception.TooBig:
        response.answer.clear()
        response.authority.clear()
        response.flags |= dns.flags.TC
        return response.to_wire(max_size=bytes_max)
