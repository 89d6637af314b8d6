"""What `test_rootless.py` does as an ordinary user. The network stays up until the input ends."""

import os
import socket
import sys

import birdhouse
from underlay.errors import InputError

# On QEMU's processor, the store would miss its timeouts in real time.
settings = {"storage.kind": "paxos", "fabric.dilation": int(sys.argv[1])}
service = socket.create_server(("127.0.0.1", 0))
service.settimeout(300)
outward = [f"sink:80=localhost:{service.getsockname()[1]}"]
with birdhouse.live("spec.toml", settings=settings, outward=outward, timeout_s=600) as net:
    net.exec("cam1", ["bash", "-c", "printf hello > /dev/tcp/sink/80"], check=True)
    assert service.accept()[0].recv(9) == b"hello"
    script = "hostname && id -u && command -v mosquitto && ip link set lo up && ping -c1 -w30 hub"
    assert net.exec("cam1", ["sh", "-c", script], check=True).stdout.split()[:2] == ["cam1", str(os.getuid())]
    net.wait_for(lambda: net.observations("cam1"), timeout_s=300)
    net.fault("crash", device="cam2")
    assert net.exec("cam1", ["ping", "-c1", "-W0.2", "cam2"]).returncode == 1
    try:
        net.fault("slow-device", device="cam1", cpu_share=0.1)
    except InputError:
        print(net.endpoints["http"].local_port, net.id, flush=True)
        sys.stdin.read()
