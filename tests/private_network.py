"""A network namespace with only a loopback interface, in which a test may use the default ports."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

from tests.needs import skip_or_fail
from underlay.kernel.system import find_program


@contextmanager
def private_network() -> Iterator[list[str]]:
    """Yield the words to put before a command to run it there. It keeps its user, and gains no privileges."""
    ip = find_program("ip")
    if not (ip and find_program("unshare")):
        skip_or_fail("ip and unshare")
    steps = [f"{ip} link set lo up"]
    if os.geteuid() == 0:
        create = enter = ["--net", "--mount"]
        # `birdhouse fault` and others look for a running network here. Hide those of other tests.
        steps.append("mkdir -p /run/birdhouse && mount -t tmpfs -o mode=755 tmpfs /run/birdhouse")
    else:
        create = ["--net", "--map-current-user", "--keep-caps"]
        enter = ["--net", "--user", "--preserve-credentials"]
    # `cat` keeps the namespace alive until its input is closed.
    script = " && ".join([*steps, "echo ready", "exec cat"])
    with subprocess.Popen(
        ["unshare", *create, "sh", "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as holder:
        if not holder.stdout.readline():
            skip_or_fail("permission to create a network namespace")
        try:
            yield ["nsenter", "--target", str(holder.pid), *enter]
        finally:
            holder.kill()  # A fork of this process may still hold the input open.
