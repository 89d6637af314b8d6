"""A stand-in for a real board: a namespace at the far end of a veth pair, with a stock DHCP client."""

import json
import os
import select
import socket
import subprocess
import time
from contextlib import closing, contextmanager

from underlay.kernel.namespace import Namespace
from underlay.kernel.rtnetlink import RouteSocket, veth
from underlay.kernel.system import search_path

_LEASE_SCRIPT = """#!/bin/sh
[ "$1" = bound ] || exit 0
ip address flush dev $interface
ip address add $ip/$mask dev $interface
ip route add default via $router
echo "nameserver $dns" > {resolver}
"""


def run(*words, check=True, **options):
    environment = os.environ | {"PATH": search_path()}
    words = list(map(str, words))
    done = subprocess.run(words, env=environment, capture_output=True, text=True, check=False, **options)
    assert not (check and done.returncode), done
    return done


def interfaces():
    """Whether each interface of the current namespace is up, by name."""
    return {link["ifname"]: "UP" in link["flags"] for link in json.loads(run("ip", "-j", "link").stdout)}


@contextmanager
def own_machine():
    """Move this thread, and the processes that it starts, to a namespace without real interfaces."""
    with closing(Namespace.open()) as namespace, namespace.enter():
        yield


class Board:
    """It is plugged into a new interface `port` of the current namespace."""

    def __init__(self, port, folder):
        self.namespace = Namespace.open()
        with RouteSocket() as route_socket:
            route_socket.apply([veth(port, 0, None, "eth0", 0, None, self.namespace.fd)])
        self._resolver = folder / f"resolver-{self.namespace.inode}"
        self._resolver.touch()
        self._script = folder / f"lease-{self.namespace.inode}"
        self._script.write_text(_LEASE_SCRIPT.format(resolver=self._resolver))
        self._script.chmod(0o755)
        self.run("ip", "link", "set", "eth0", "up")

    def run(self, *words, **options):
        """Run a command on the board, which has a resolv.conf of its own."""
        script = 'mount --bind "$0" /etc/resolv.conf && exec "$@"'
        with self.namespace.enter():
            return run("unshare", "--mount", "sh", "-c", script, self._resolver, *words, **options)

    def lease(self):
        self.run("udhcpc", "-i", "eth0", "-f", "-q", "-n", "-t", 30, "-T", 1, "-s", self._script)

    def resolve(self, name):
        return self.run("getent", "ahostsv4", name).stdout.split()[0]

    def publish(self, host, device, *options):
        """Whether the broker acknowledged a temperature."""
        message = ("-t", f"birdhouse/{device}/temperature", "-m", "21.5", "-q", 1)
        return self.run("mosquitto_pub", "-h", host, *message, *options, check=False).returncode == 0

    def socket(self, kind=socket.SOCK_STREAM, family=socket.AF_INET, timeout_s=60.0):
        new = self.namespace.socket(family, kind)
        new.settimeout(timeout_s)
        return new

    def answered(self, addresses, source=None):
        """The addresses that accept or refuse a TCP connection within a second. The others are silent."""
        sockets = {}
        for address in addresses:
            client = self.socket(family=socket.AF_INET6 if ":" in address[0] else socket.AF_INET, timeout_s=0)
            if source:
                client.bind((source, 0))
            client.connect_ex(address)
            sockets[client] = address
        time.sleep(1)
        _, ready, _ = select.select([], list(sockets), [], 0)
        for client in sockets:
            client.close()
        return [sockets[client] for client in ready]
