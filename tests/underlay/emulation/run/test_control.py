"""The control socket of a run, and Mininet's command line."""

from __future__ import annotations

import os
import pty
import sys
from collections.abc import Iterator
from math import inf
from pathlib import Path

import pytest

from tests.underlay.emulation.lab import Caller, Records, line, plan
from tests.underlay.emulation.run.live import TALKER, kept_up, output_of
from tests.waiting import until
from underlay.emulation.run import control
from underlay.emulation.run.fabric import Emulation
from underlay.errors import InputError
from underlay.faults import Crash, Degrade, LinkDown
from underlay.kernel.processes import run_to_end
from underlay.links.spec import LinkSpec
from underlay.network import Channel, Network

pytestmark = [pytest.mark.emulation, pytest.mark.patient]


@pytest.fixture
def up(tmp_path: Path) -> Iterator[str]:
    """A network of three that stays up; its run's name."""
    folder = tmp_path / "run"
    run_plan = plan(line("abc"), {"a": lambda: Caller("c/echo")}, inf, programs={"b": (TALKER,)})
    with kept_up(run_plan, folder) as run:
        yield run


def test_a_command_runs_inside_a_device_and_knows_the_others_by_name(up: str) -> None:
    status, text = output_of(up, "a", "ping", "-c", "1", "-W", "20", "c")
    assert status == 0
    assert "1 received" in text
    assert output_of(up, "a", "cat", "/proc/net/dev")[1].count("-eth") == 1
    assert output_of(up, "b", "cat", "/proc/net/dev")[1].count("-eth") == 2


def test_a_run_that_ends_while_runs_are_listed_is_left_out(tmp_path: Path, monkeypatch) -> None:
    def alive_and_then_gone(directory: Path) -> bool:
        (directory / control.SOCKET).unlink()
        return True

    (tmp_path / "1-1-0").mkdir()
    (tmp_path / "1-1-0" / control.SOCKET).touch()
    monkeypatch.setattr(control, "state_directory", lambda: tmp_path)
    monkeypatch.setattr(control, "in_use", alive_and_then_gone)
    assert control.runs() == []


def test_a_command_has_the_devices_host_name(up: str) -> None:
    assert control.execute("a", ("sh", "-c", '[ "$(uname -n)" = a ]'), up) == 0


def test_exit_statuses_come_through(up: str) -> None:
    assert output_of(up, "a", "sh", "-c", "exit 7")[0] == 7
    assert output_of(up, "a", "sh", "-c", "kill -9 $$")[0] == 137
    assert output_of(up, "a", "no-such-program")[0] == 127


def test_injected_faults_take_effect(up: str) -> None:
    control.inject(Crash("b"), up)
    devices = control.status(up)["devices"]
    assert [devices[name]["up"] for name in "abc"] == [True, False, True]
    assert output_of(up, "a", "ping", "-c", "1", "-W", "1", "c")[0] == 1


def test_logs_are_found_by_device(up: str) -> None:
    (log,) = (path for path in control.logs("b", up) if path.name == "b-talker.log")
    assert until(log.read_text) == "I am b\n"


def test_a_device_that_is_not_there_is_wrong_input(up: str) -> None:
    with pytest.raises(InputError, match="no device 'd'"):
        control.execute("d", ("true",), up)
    with pytest.raises(InputError, match="no device 'd'"):
        control.logs("d", up)
    with pytest.raises(InputError, match="'d'"):
        control.inject(Crash("d"), up)
    with pytest.raises(InputError, match="a and c are not neighbours"):
        control.inject(LinkDown("a", "c"), up)
    with pytest.raises(InputError, match="loss_ratio"):
        control.inject(Degrade("a", "b", {"loss_ratio": 2.0}), up)


def up_with_command_line(folder: str) -> None:
    """A line of devices: `a`, `b` and `c` are on a channel, and `c`, `d` and `e` have private links."""
    channel = Channel("air", LinkSpec(), (("a", "b"), ("b", "c")))
    network = Network(line("abcde").devices, line("cde").links, (channel,))
    Emulation().run(plan(network, {}, inf), Path(folder), verify=False, cli=True)


def test_mininets_command_line_works_on_a_terminal_and_leaving_it_ends_the_run(tmp_path: Path) -> None:
    folder = tmp_path / "run"
    pid, terminal = pty.fork()
    if pid == 0:
        # A fresh interpreter, whose standard streams are the terminal and not what pytest made of them.
        script = f"import {__name__} as test; test.up_with_command_line({str(folder)!r})"
        run_to_end(lambda: os.execv(sys.executable, [sys.executable, "-c", script]))
    session = [("nodes", "a b c"), ("net", "b b-eth0:a-eth0,c-eth1"), ("a ping -c 1 -W 20 e", "1 received")]
    for end, inner in ("ab", "ed"):
        link = f"net.linksBetween({end}, {inner})[0]"
        session += [
            ("links", f"{end}-eth0"),
            ("net", f"{end}-eth0:{inner}-eth"),
            (f"link {end} {inner} down", ""),
            (f"py str({link}.intf1.isUp())", "False"),
            (f"{end} ping -c 1 -W 0.1 {inner} || echo cut-$((1+1))", "cut-2"),
            (f"{inner} ping -c 1 -W 20 c", "1 received"),
            (f"link {inner} {end} up", ""),
            (f"py str({link}.intf2.isUp())", "True"),
            (f"{end} until ping -c 1 -W 1 {inner} ; do sleep 0.1; done", "1 received"),
            (f"{end} ip route", "224.0.0.0/4"),
        ]
    session += [("py net.delLinkBetween(a, b)", ""), ("py str(b.connectionsTo(a))", "[]"), ("exit", "")]
    typed = [f"{command}\n".encode() for command, _ in session]
    output = b""
    while True:
        try:
            output += os.read(terminal, 4096)
        except OSError:  # the other side is gone
            break
        if output.count(b"mininet> ") > len(session) - len(typed) and typed:
            os.write(terminal, typed.pop(0))
    _, ended = os.waitpid(pid, 0)
    os.close(terminal)
    assert ended == 0, output.decode()
    for (_, expected), answer in zip(session, output.decode().split("mininet> ")[1:], strict=True):
        assert expected in answer
    assert Records(folder).all[-1]["event"] == "run-ended"
