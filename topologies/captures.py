"""Splits the captured bytes on air by protocol and checks them against the ether's counters.

Frames lost on the link count, because they were transmitted. Frames marked `queue full` or `cut by a fault`
do not, and neither do those from before the clock, when the counters start. On a channel with collisions a
packet counts once, however often the radio repeated it.

Every byte is attributed once:
- MQTT by control packet type, after TCP reassembly. Repeated bytes are `tcp retransmission`; headers and
  empty segments are `tcp overhead`.
- CoAP by class (request, response, empty), with its UDP/IP headers as `udp overhead`.
- Birdhouse's own messages by node name; ARP; link framing.

Sources: MQTT 3.1.1/5 §2.1; RFC 7252 §3; RFC 9293.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping
from pathlib import Path

import msgspec

from topologies.manifest import LinkInfo, Manifest
from topologies.metrics.ledger.reachability import spec_of
from topologies.packets import frames
from underlay import ipv6
from underlay.errors import InputError
from underlay.run_files import BEFORE_THE_CLOCK, capture_files
from underlay.tracing.trace import read_trace
from underlay.wording import size

MQTT_PORT = 1883
COAP_PORT = 5683

_RESULT = "captures.json"
_NOT_TRANSMITTED = ("queue full", "cut by a fault")
_ICMPV6 = 58
_ETHERNET_BYTES = 14
_ETHERTYPE_IPV4 = 0x0800
_ETHERTYPE_ARP = 0x0806
_IP_PROTOCOL_OFFSET = 9
_ICMP = 1
_TCP = 6
_UDP = 17
_TCP_SYN = 0x02
_COAP_FIRST_RESPONSE_CODE = 32
_MQTT_HEADER_BYTES_MAX = 5
_MQTT_TYPES = (
    "reserved", "CONNECT", "CONNACK", "PUBLISH", "PUBACK", "PUBREC", "PUBREL", "PUBCOMP", "SUBSCRIBE",
    "SUBACK", "UNSUBSCRIBE", "UNSUBACK", "PINGREQ", "PINGRESP", "DISCONNECT", "AUTH",
)  # fmt: skip


_Streams = dict[tuple[str, bytes, bytes], "_MqttStream"]


class Direction(msgspec.Struct, frozen=True):
    """Captured and counted traffic of one sender on one link."""

    link: str
    source: str
    frames_captured: int
    frames_counted: int
    bytes_captured: int
    """On air, framing included."""
    bytes_counted: int

    @property
    def agrees(self) -> bool:
        """Whether the capture matches the counters exactly."""
        return (self.frames_captured, self.bytes_captured) == (self.frames_counted, self.bytes_counted)


class CaptureAnalysis(msgspec.Struct, frozen=True):
    """Bytes on air of a whole run, by protocol."""

    by_protocol: dict[str, int]
    """Largest first; the values sum up to all bytes on air."""
    messages: dict[str, int]
    """Messages by kind. A message counts once on each link that it crosses."""
    directions: tuple[Direction, ...]

    @property
    def agrees(self) -> bool:
        """Whether every direction of every link agrees with the ether's counters."""
        return all(direction.agrees for direction in self.directions)


class _Traffic(msgspec.Struct):
    frames: int = 0
    size_bytes: int = 0


def analyse(folder: Path) -> CaptureAnalysis:
    """Analyse a run's captures and write `captures.json`. Raises InputError if there are none."""
    manifest = Manifest.read(folder)
    files = sorted((folder / "captures").glob("*.pcapng"))
    if not files:
        raise InputError("the run has no captures", file=folder, hint="run it with --pcap")
    file_of = capture_files(link.name for link in manifest.links)
    links = {file_of[link.name]: link for link in manifest.links}
    names = {port: name for name, port in manifest.ports.items()}
    streams: _Streams = {}
    counter = _ProtocolCounter(names, streams)
    # A connection may open before the clock, and its reassembly needs those segments too.
    uncounted = _ProtocolCounter(names, streams)
    captured: dict[tuple[str, str], _Traffic] = defaultdict(_Traffic)
    for file in files:
        link = links[file.name]
        for frame in frames(file):
            if frame.comment.startswith(_NOT_TRANSMITTED):
                continue
            packet = memoryview(frame.data)[_ETHERNET_BYTES:]
            ethertype = int.from_bytes(frame.data[12:14])
            if frame.comment.startswith(BEFORE_THE_CLOCK):
                uncounted.packet(link.name, ethertype, packet)
                continue
            framing = _framing_bytes(link, frame.data)
            total = captured[link.name, frame.source]
            total.frames += 1
            total.size_bytes += len(packet) + framing
            counter.bytes["link framing"] += framing
            counter.packet(link.name, ethertype, packet)
    analysis = CaptureAnalysis(
        by_protocol=dict(counter.bytes.most_common()),
        messages=dict(counter.messages.most_common()),
        directions=_compare_with_counters(folder, captured),
    )
    (folder / _RESULT).write_bytes(msgspec.json.format(msgspec.json.encode(analysis)) + b"\n")
    return analysis


def read_analysis(folder: Path) -> CaptureAnalysis | None:
    """Read `captures.json`. None if the run has no captures."""
    path = folder / _RESULT
    if path.exists():
        return msgspec.json.decode(path.read_bytes(), type=CaptureAnalysis)
    return None


def protocol_rows(analyses: Mapping[str, CaptureAnalysis]) -> list[tuple[str, list[str]]]:
    """Return each protocol with its formatted bytes per run, the largest first."""
    total: Counter[str] = Counter()
    for analysis in analyses.values():
        total.update(analysis.by_protocol)
    rows: list[tuple[str, list[str]]] = []
    for name, total_bytes in total.most_common():
        if total_bytes:
            sizes = [size(analysis.by_protocol.get(name, 0)) for analysis in analyses.values()]
            rows.append((name, sizes))
    return rows


def _framing_bytes(link: LinkInfo, frame: bytes) -> int:
    """The bytes that the link adds to a packet. Negative if header compression saves more than that."""
    spec = spec_of(link)
    size_bytes = len(frame) - _ETHERNET_BYTES
    return spec.bytes_on_air(size_bytes - ipv6.saved_bytes(frame, spec.elided_bytes)) - size_bytes


def _compare_with_counters(folder: Path, captured: dict[tuple[str, str], _Traffic]) -> tuple[Direction, ...]:
    """Compare the capture with the ether's counters, by link and sender."""
    counted: dict[tuple[str, str], _Traffic] = defaultdict(_Traffic)
    contended: dict[tuple[str, str], _Traffic] = defaultdict(_Traffic)
    for record in read_trace(folder / "trace.jsonl"):
        if record["event"] == "link-usage" and record.get("frames"):
            total = counted[record["link"], record["source"]]
            total.frames += record["frames"]
            total.size_bytes += record["bytes_on_air"]
        elif record["event"] == "access-usage":
            total = contended[record["channel"], record["source"]]
            total.frames += record["packets"]
            total.size_bytes += record["packet_bytes"]
    # For a channel with contention, the packet counts replace the frame counts, which include repeats.
    counted.update(contended)
    return tuple(
        Direction(
            link,
            source,
            frames_captured=captured[link, source].frames,
            frames_counted=counted[link, source].frames,
            bytes_captured=captured[link, source].size_bytes,
            bytes_counted=counted[link, source].size_bytes,
        )
        for link, source in sorted({*captured, *counted})
    )


def _ip_parts(ethertype: int, packet: memoryview) -> tuple[int | None, bytes, memoryview]:
    """An IP packet's protocol, its two addresses and its payload. Any other packet has no protocol."""
    if ethertype == _ETHERTYPE_IPV4:
        header_bytes = (packet[0] & 0x0F) * 4
        total_bytes = int.from_bytes(packet[2:4])
        return packet[_IP_PROTOCOL_OFFSET], bytes(packet[12:20]), packet[header_bytes:total_bytes]
    if ethertype == int.from_bytes(ipv6.ETHERTYPE):
        return packet[6], bytes(packet[8 : ipv6.HEADER_BYTES]), packet[ipv6.HEADER_BYTES :]
    return None, b"", packet


class _ProtocolCounter:
    """Attributes the bytes of packets, with the state that TCP reassembly needs."""

    def __init__(self, names: dict[int, str], streams: _Streams) -> None:
        self.bytes: Counter[str] = Counter()
        self.messages: Counter[str] = Counter()
        self._names = names
        self._streams = streams

    def packet(self, medium: str, ethertype: int, packet: memoryview) -> None:
        if ethertype == _ETHERTYPE_ARP:
            self.bytes["arp"] += len(packet)
            return
        protocol, addresses, payload = _ip_parts(ethertype, packet)
        if protocol == _TCP:
            self._tcp(medium, packet, addresses, payload)
        elif protocol == _UDP:
            self._udp(packet, payload)
        elif protocol in (_ICMP, _ICMPV6):
            self.bytes["icmp"] += len(packet)
        else:
            self.bytes["other"] += len(packet)

    def _tcp(self, medium: str, packet: memoryview, addresses: bytes, tcp: memoryview) -> None:
        tcp_header_bytes = (tcp[12] >> 4) * 4  # in 4-byte words
        data = tcp[tcp_header_bytes:]
        self.bytes["tcp overhead"] += len(packet) - len(data)
        source_port = int.from_bytes(tcp[0:2])
        target_port = int.from_bytes(tcp[2:4])
        if MQTT_PORT not in (source_port, target_port):
            if data:
                name = self._names.get(target_port) or self._names.get(source_port) or "tcp payload"
                self.bytes[name] += len(data)
            return
        # A stream is identified by its link, both addresses and both ports.
        key = medium, addresses, bytes(tcp[0:4])
        sequence = int.from_bytes(tcp[4:8])
        flags = tcp[13]
        if flags & _TCP_SYN:
            self._streams[key] = _MqttStream(sequence + 1)  # a SYN uses one sequence number
        elif data:
            stream = self._streams.setdefault(key, _MqttStream(sequence))
            self.bytes["tcp retransmission"] += stream.take(sequence, data, self)

    def _udp(self, packet: memoryview, udp: memoryview) -> None:
        data = udp[8:]
        self.bytes["udp overhead"] += len(packet) - len(data)
        source_port = int.from_bytes(udp[0:2])
        target_port = int.from_bytes(udp[2:4])
        if COAP_PORT in (source_port, target_port) and len(data) >= 4:
            code = data[1]
            if code == 0:
                kind = "coap empty"
            elif code < _COAP_FIRST_RESPONSE_CODE:
                kind = "coap request"
            else:
                kind = "coap response"
        else:
            kind = self._names.get(target_port) or self._names.get(source_port) or "udp payload"
        self.bytes[kind] += len(data)
        self.messages[kind] += 1


class _MqttStream:
    """One direction of one connection, as seen on one link."""

    __slots__ = ("_buffer", "_early", "_next", "_remaining", "_type")

    def __init__(self, first_sequence: int) -> None:
        self._next = first_sequence & 0xFFFF_FFFF
        self._early: dict[int, bytes] = {}
        self._buffer = bytearray()
        self._remaining = 0
        self._type = ""

    def take(self, sequence: int, data: memoryview, counter: _ProtocolCounter) -> int:
        """Attribute a segment's new bytes; returns how many were seen before."""
        ahead = (sequence - self._next) & 0xFFFF_FFFF
        # Sequence numbers wrap, so a distance in the upper half means that the segment starts in the past.
        if ahead >= 1 << 31:
            seen = min(len(data), (1 << 32) - ahead)
            if seen < len(data):
                self._append(data[seen:], counter)
            return seen
        # A segment after a gap waits in `_early`. Of two copies, the longer is kept.
        if ahead:
            earlier_copy = self._early.get(sequence, b"")
            self._early[sequence] = max(earlier_copy, bytes(data), key=len)
            return min(len(earlier_copy), len(data))
        self._append(data, counter)
        return 0

    def _append(self, data: memoryview, counter: _ProtocolCounter) -> None:
        self._parse(data, counter)
        self._next = (self._next + len(data)) & 0xFFFF_FFFF
        early = self._early.pop(self._next, None)
        if early is not None:
            self._append(memoryview(early), counter)

    def _parse(self, data: memoryview, counter: _ProtocolCounter) -> None:
        """Walk the control packets; a fixed header may itself be split between segments."""
        at = 0
        while at < len(data):
            if self._remaining:
                step = min(self._remaining, len(data) - at)
                self._remaining -= step
                counter.bytes[self._type] += step
                at += step
                continue
            self._buffer.append(data[at])
            at += 1
            # The fixed header is a type byte and up to 4 length bytes. Each of those holds 7 bits, lowest
            # first, and has its top bit set if another follows.
            if len(self._buffer) == 1:
                continue
            length_continues = self._buffer[-1] & 0x80
            if not length_continues or len(self._buffer) == _MQTT_HEADER_BYTES_MAX:
                self._type = f"mqtt {_MQTT_TYPES[self._buffer[0] >> 4]}"
                self._remaining = sum((byte & 0x7F) << 7 * i for i, byte in enumerate(self._buffer[1:]))
                counter.bytes[self._type] += len(self._buffer)
                counter.messages[self._type] += 1
                self._buffer.clear()
