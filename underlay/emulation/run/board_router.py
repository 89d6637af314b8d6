"""The router between a borrowed interface and a device: its filter, address translation, DHCP and names.

    board ── borrowed interface ── router ── veth ── device ── emulated links

A *board* is whatever is on the interface, and is not trusted. The router is the namespace from `lending`,
so the board's frames never enter a device unfiltered, and the device's faults do not end dnsmasq.
The board's packets leave with the device's address and a source port from `BOARD_PORTS`.

Source: nft(8), dnsmasq(8).
"""

from __future__ import annotations

import subprocess
import time
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from underlay.emulation.run.lending import BORROWED
from underlay.errors import RunFailed
from underlay.hosting.logs import last_lines
from underlay.kernel.namespace import Namespace
from underlay.kernel.rtnetlink import add_address, no_ipv6_address, set_link, set_neighbour, set_route, veth
from underlay.kernel.system import find_program
from underlay.kernel.users import BOARD_PORTS, NOBODY, is_mapped
from underlay.program_service import Transport

PROGRAMS = ("ip", "nft", "dnsmasq")
SUBNET = "192.168.77"
ROUTER_IP = f"{SUBNET}.1"
ANY_NAME_IP = "192.0.2.1"
"""The address of every name that is no device's. It is reserved for documentation (RFC 5737)."""
_UPLINK = "uplink"
_ROUTER_MAC, _DEVICE_MAC = "02:00:00:00:77:01", "02:00:00:00:77:02"
_START_TIMEOUT_S = 30.0


class OpenPort(NamedTuple):
    """A port of a device that a board may reach."""

    device: str
    port: int
    transport: Transport


class Attachment(NamedTuple):
    """An interface of this machine behind a device.

    A packet for one of the `ports` goes to its address if that device has the port open, and otherwise to
    the first device that has. So firmware with a fixed address of its broker needs no change.
    """

    device: str
    interface: str
    ports: tuple[OpenPort, ...]

    def __str__(self) -> str:
        defaults = [f"{port.device}:{port.port}/{port.transport}" for port in self.default_ports()]
        return (
            f"{self.interface} will serve DHCP ({SUBNET}.0/24), so connect it to no other network;\n"
            f"  whatever is on it joins behind {self.device}, and reaches {', '.join(defaults) or 'no port'}"
        )

    def default_ports(self) -> list[OpenPort]:
        """For each port number and transport, the first device that has it open."""
        first: dict[tuple[int, Transport], OpenPort] = {}
        for port in self.ports:
            first.setdefault((port.port, port.transport), port)
        return list(first.values())


def missing_programs() -> list[str]:
    return [name for name in PROGRAMS if find_program(name) is None]


class BoardRouter:
    """Serves one attachment, in the `namespace` that has its interface. `number` is unique in the run."""

    def __init__(self, attachment: Attachment, namespace: Namespace, number: int) -> None:
        self.attachment = attachment
        self._namespace = namespace
        self._uplink_ip = f"169.254.{number + 1}.1"
        self._downlink = f"attach{number}"

    def start(self, device: Namespace, addresses: Mapping[str, str], logs: Path) -> None:
        """Connect the interface to the device. It comes up only after the filter. Raises RunFailed."""
        router = self._namespace
        device_ip = addresses[self.attachment.device]
        _load_rules(router, _router_rules(self.attachment, addresses, self._uplink_ip))
        _load_rules(device, _device_rules(self._downlink, device_ip))
        router.submit(veth(_UPLINK, 0, _ROUTER_MAC, self._downlink, 0, _DEVICE_MAC, device.fd))
        board, uplink, downlink = router.index(BORROWED), router.index(_UPLINK), device.index(self._downlink)
        device.configure({"ipv4/ip_forward": 1})
        # The downlink has no address, so that a UDP server on the device answers from the device's.
        device.submit(
            no_ipv6_address(downlink),
            set_link(downlink, up=True),
            set_neighbour(downlink, self._uplink_ip, _ROUTER_MAC),
            set_route(self._uplink_ip, index=downlink, source=device_ip),
        )
        router.configure({"ipv4/ip_forward": 0, "ipv4/conf/all/accept_source_route": 0})
        router.submit(
            no_ipv6_address(uplink),
            add_address(uplink, self._uplink_ip, 32),
            set_link(uplink, up=True),
            set_neighbour(uplink, device_ip, _DEVICE_MAC),
            set_route("default", index=uplink, via=device_ip),
            no_ipv6_address(board),
            add_address(board, ROUTER_IP, 24),
            set_link(board, up=True),
        )
        self._start_dnsmasq(logs / f"{self._downlink}.log")

    def set_forwarding(self, *, on: bool) -> None:
        """Follow the device's power. The kernel of a crashed device would still answer the board."""
        self._namespace.configure({"ipv4/ip_forward": int(on)})

    def _start_dnsmasq(self, log: Path) -> None:
        """It ends with the run's PID namespace, and reads the devices' names from the run's /etc/hosts."""
        # With --no-daemon it stays root, which is necessary where no other user exists.
        foreground = "--keep-in-foreground" if is_mapped(NOBODY) else "--no-daemon"
        command = [
            find_program("dnsmasq") or "dnsmasq", foreground, "--conf-file=/dev/null", "--pid-file=",
            "--log-facility=-", f"--interface={BORROWED}", "--no-resolv", "--local=/#/",
            f"--address=/#/{ANY_NAME_IP}", f"--dhcp-range={SUBNET}.10,{SUBNET}.250,1h",
            "--dhcp-authoritative", "--dhcp-ignore-names", "--leasefile-ro", "--no-ping",
        ]  # fmt: skip
        log.unlink(missing_ok=True)  # An earlier start would look like this one.
        with self._namespace.enter(), log.open("ab") as output:
            self._dnsmasq = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True
            )
        deadline_s = time.monotonic() + _START_TIMEOUT_S
        while b"started, version" not in log.read_bytes():
            if self._dnsmasq.poll() is not None or time.monotonic() > deadline_s:
                raise RunFailed("\n  ".join(("dnsmasq did not start:", *last_lines(log))))
            time.sleep(0.01)


def _router_rules(attachment: Attachment, addresses: Mapping[str, str], uplink_ip: str) -> str:
    """Return the router's nftables rules. Whatever they do not list is dropped, including all of IPv6."""
    devices = ", ".join(addresses.values())
    accept_open = "; ".join(
        f"ip daddr {addresses[port.device]} {port.transport} dport {port.port} accept"
        for port in attachment.ports
    )
    redirects = [
        f"{port.transport} dport {port.port} dnat to {addresses[port.device]}"
        for port in attachment.default_ports()
    ]
    remote = [port.device for port in attachment.ports if port.device != attachment.device]
    if remote:
        # Firmware pings a fixed address to test its uplink.
        target = addresses[remote[0]]
        redirects.append(f"icmp type echo-request ip daddr != {{ {ROUTER_IP}, {devices} }} dnat to {target}")
    return f"""
table ip6 board {{
  chain arrival {{ type filter hook prerouting priority raw; policy drop; }}
}}
table ip board {{
  chain arrival {{
    type filter hook prerouting priority raw; policy drop
    iifname != "{BORROWED}" accept
    ip saddr {SUBNET}.0/24 accept
    ip daddr 255.255.255.255 udp dport 67 accept
  }}
  chain translate_destination {{
    type nat hook prerouting priority dstnat
    iifname != "{BORROWED}" accept
    ip daddr {{ {ROUTER_IP}, 255.255.255.255 }} udp dport 67 accept
    {accept_open}
    meta l4proto {{ tcp, udp }} th dport 53 dnat to {ROUTER_IP}
    {"; ".join(redirects)}
  }}
  chain to_router {{
    type filter hook input priority filter; policy drop
    iifname != "{BORROWED}" drop
    udp dport {{ 53, 67 }} accept
    tcp dport 53 accept
    icmp type echo-request accept
  }}
  chain through_router {{
    type filter hook forward priority filter; policy drop
    ct state established,related accept
    ct state != new drop
    iifname != "{BORROWED}" drop
    ip daddr {{ {devices} }} icmp type echo-request accept
    {accept_open}
  }}
  {_source_translation(BORROWED, uplink_ip)}
}}
"""


def _device_rules(downlink: str, device_ip: str) -> str:
    """Return the device's rules. An invalid packet is dropped, because it would not be translated."""
    return f"""
table ip {downlink} {{
  chain through_device {{
    type filter hook forward priority filter
    iifname "{downlink}" ct state invalid drop
  }}
  {_source_translation(downlink, device_ip)}
}}
"""


def _source_translation(arrival_interface: str, ip: str) -> str:
    ports = f"{BOARD_PORTS[0]}-{BOARD_PORTS[-1]}"
    return f"""chain translate_source {{
    type nat hook postrouting priority srcnat
    iifname "{arrival_interface}" meta l4proto {{ tcp, udp }} snat to {ip}:{ports}
    iifname "{arrival_interface}" snat to {ip}
  }}"""


def _load_rules(namespace: Namespace, rules: str) -> None:
    command = [find_program("nft") or "nft", "-f", "-"]
    with namespace.enter():
        done = subprocess.run(command, input=rules, capture_output=True, text=True, check=False)
    if done.returncode:
        raise RunFailed(f"nft cannot install the filter of --attach: {done.stderr.strip()}")
