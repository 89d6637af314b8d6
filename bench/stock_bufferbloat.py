"""The bufferbloat example of docs/compare/programs.md on stock Mininet, which needs a kernel with netem.

    tools/in_qemu.py --install -- .venv/bin/python -m bench.stock_bufferbloat

Prints the median round-trip time beside one TCP upload, for each size of the bottleneck's queue.
"""

from __future__ import annotations

import re
from statistics import median

from mininet.link import TCLink
from mininet.net import Mininet
from mininet.nodelib import LinuxBridge

DURATION_S = 20
PACKET_BYTES = 1500
QUEUES_BYTES = (15_000, 30_000, 60_000, 120_000)


def round_trips_ms(queue_bytes: int) -> list[float]:
    net = Mininet(switch=LinuxBridge, link=TCLink, controller=None)
    laptop, server = net.addHost("laptop"), net.addHost("server")
    router = net.addSwitch("s1")
    net.addLink(laptop, router, bw=20, delay="1ms")
    net.addLink(router, server, bw=2, delay="9ms", max_queue_size=queue_bytes // PACKET_BYTES)
    net.start()
    processes = []
    try:
        # With segmentation offload, netem would count several packets as one.
        laptop.cmd("ethtool -K laptop-eth0 tso off gso off")
        processes.append(server.popen(["iperf3", "--server"]))
        server.cmd("until ss -ltn | grep -q :5201; do sleep 0.1; done")
        processes.append(laptop.popen(["iperf3", "--client", server.IP(), "--time", "0", "-C", "cubic"]))
        output = laptop.cmd(f"ping -i 0.1 -w {DURATION_S} {server.IP()}")
    finally:
        for process in processes:
            process.kill()
            process.wait()
        net.stop()
    return [float(text) for text in re.findall(r"time=([\d.]+) ms", output)]


if __name__ == "__main__":
    for size_bytes in QUEUES_BYTES:
        samples = round_trips_ms(size_bytes)
        print(f"{size_bytes} bytes: median {median(samples):.0f} ms, highest {max(samples):.0f} ms")
