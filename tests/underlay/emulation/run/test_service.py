"""Programs as services: forwarded ports, readiness and restarts."""

import socket
import sys
from unittest.mock import Mock

import pytest

import birdhouse
from underlay.emulation.run.service import Service, next_delay_s
from underlay.errors import RunFailed
from underlay.plan import ProgramPlan

ECHO = """
import os, socket, sys, threading
name = os.environ["BIRDHOUSE_DEVICE"].encode()
udp = socket.socket(type=socket.SOCK_DGRAM)
udp.bind((sys.argv[1], 4000))
def answer():
    while True:
        udp.sendto(name, udp.recvfrom(100)[1])
threading.Thread(target=answer).start()
tcp = socket.create_server((sys.argv[1], 4000))
while True:
    with tcp.accept()[0] as client:
        client.send(name)
"""
IDLE = "exec sleep 1000"
THIRD_TIME = "echo >> starts; test $(wc -l < starts) -ge 3"
QUICKLY = {"restart_delay_s": 0.01}


def shell(name, device, script, **keys):
    return {"name": name, "devices": device, "argv": ["sh", "-c", script], **keys}


def echo(device, ip):
    keys = {"ports": [4000, "4000/udp"], "ready": {"port": 4000}}
    return {"name": "echo", "devices": device, "argv": [sys.executable, "-c", ECHO, ip], **keys}


def spec_of(*programs):
    network = {"shape": "tree", "birdhouses": 3, "relays": 1}
    times = {"duration_s": 2, "warmup_s": 0, "deadline_s": 0.5}
    return {"network": network, "architectures": ["star"], "program": list(programs), **times}


def service(net, device, name):
    service = net.status()["devices"][device]["services"][name]
    return service["state"], service["restarts"]


def let_pass(net, seconds):
    until_s = net.status()["t_s"] + seconds
    net.wait_for(lambda: net.status()["t_s"] > until_s)


def test_the_delay_doubles_up_to_a_limit_and_resets_after_a_stable_run():
    assert [next_delay_s(0.5, last_s, 1) for last_s in (0, 0.5, 16, 30)] == [0.5, 1, 30, 30]
    assert next_delay_s(0.5, 30, 10) == 0.5
    assert next_delay_s(60, 60, 1) == 60


def test_a_program_without_a_check_is_watched_for_its_first_second(monkeypatch):
    monkeypatch.setattr("underlay.emulation.run.service.monotonic", clock := Mock(return_value=0.0))
    lives, dies = (Service(Mock(plan=ProgramPlan(name, ())), Mock(), Mock()) for name in "ab")
    lives.on_start()
    dies.on_start()
    clock.return_value = 0.9
    dies.on_exit(7, failed=True)
    assert (lives.settling, dies.settling, dies.state) == (True, False, "failed")
    clock.return_value = 1.1
    assert not lives.settling


@pytest.mark.emulation
@pytest.mark.patient
class TestOneNetwork:
    @pytest.fixture(scope="class")
    @classmethod
    def net(cls):
        waits = f"while [ -e hold ]; do sleep 0.05; done; sleep 0.5; echo serving; {IDLE}"
        marks = f"mosquitto_pub -h hub -t hello -n && touch up && {IDLE}"  # the broker has started first
        spec = spec_of(
            echo("cam1", "127.0.0.1"),
            echo("cam2", "{ip}"),
            shell("logs", "cam1", waits, ready={"log": "serving"}),
            shell("marks", "cam1", marks, ready={"command": ["test", "-e", "{dir}/up"]}),
            shell("retries", "cam2", THIRD_TIME, restart="on-failure", **QUICKLY),
            shell("repeats", "cam2", f"{THIRD_TIME} && {IDLE}; true", restart="always", **QUICKLY),
            shell("once", "cam2", "until [ -e go ]; do sleep 0.05; done; exit 1"),
            shell("loops", "cam3", "exit 1", restart="always", restart_delay_s=0.1),
        )
        with birdhouse.live(spec) as net:
            net.at_start = net.status()["devices"]["cam1"]["services"]
            (net.folder / "devices/cam2/once/go").touch()
            yield net
            with pytest.warns(RuntimeWarning, match="(retries|once|loops) ended unexpectedly"):
                net.stop()

    def test_the_start_waits_for_every_kind_of_check(self, net):
        assert [service["state"] for service in net.at_start.values()] == ["ready"] * 3
        assert (net.folder / "devices/cam1/marks/up").exists()

    @pytest.mark.parametrize("device", ["cam1", "cam2"], ids=["loopback", "own address"])
    def test_tcp_and_udp_reach_the_program(self, net, device):
        address = "127.0.0.1", net.endpoints[f"echo-{device}"].local_port
        with socket.create_connection(address, 30) as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
            udp.settimeout(30)
            udp.sendto(b"?", address)
            assert tcp.recv(100) == udp.recv(100) == device.encode()

    def test_each_policy_restarts_after_its_own_exits(self, net):
        wanted = {"retries": ("exited", 2), "repeats": ("ready", 2), "once": ("failed", 0)}
        net.wait_for(lambda: {name: service(net, "cam2", name) for name in wanted} == wanted)
        assert list(net.status()["devices"]["cam2"]["failed"]) == ["once"]

    def test_the_log_of_an_earlier_start_does_not_make_it_ready(self, net):
        hold = net.folder / "devices/cam1/logs/hold"
        hold.touch()
        net.fault("stop-service", device="cam1", service="logs")
        net.fault("start-service", device="cam1", service="logs")
        let_pass(net, 0.1)
        assert service(net, "cam1", "logs") == ("starting", 0)
        hold.unlink()
        net.wait_for(lambda: service(net, "cam1", "logs") == ("ready", 0))

    @pytest.mark.parametrize(
        ("fault", "undo", "keys"),
        [
            ("crash", "restart", {}),
            ("pause", "resume", {}),
            ("stop-service", "start-service", {"service": "loops"}),
        ],
    )
    def test_nothing_restarts_during_a_fault(self, net, fault, undo, keys):
        net.fault("crash", device="cam3")  # resets the back-off
        net.fault("restart", device="cam3")
        net.wait_for(lambda: service(net, "cam3", "loops")[0] == "restarting")
        net.fault(fault, device="cam3", **keys)
        _, restarts = service(net, "cam3", "loops")
        let_pass(net, 0.4)
        assert service(net, "cam3", "loops")[1] == restarts
        net.fault(undo, device="cam3", **keys)
        net.wait_for(lambda: service(net, "cam3", "loops")[1] > restarts)


def run(folder, *programs):
    spec = spec_of(*programs) | {"fabric": {"dilation": 1}}
    return birdhouse.run(spec, fabric="mininet", out=folder / "run")


@pytest.mark.emulation
@pytest.mark.patient
@pytest.mark.parametrize(
    ("restart", "timeout_s", "problem"),
    [
        ("no", 1000, "ended with status 3 before it was ready. Its output:\n  no config"),
        ("always", 0.3, "is not ready after 0.3 s"),
    ],
)
def test_a_program_that_is_never_ready_fails_the_start(tmp_path, restart, timeout_s, problem):
    ready = {"port": 4000, "timeout_s": timeout_s}
    with pytest.raises(RunFailed, match=f"cam1: the program web {problem}"):
        run(tmp_path, shell("web", "cam1", "echo no config; exit 3", ready=ready, restart=restart, **QUICKLY))
