"""A plain network on Mininet: who reaches whom."""

import sys
from itertools import permutations

import pytest

import birdhouse
from tests.topologies.running.live_links import check_multicast
from topologies.manifest import EmulationValidity
from topologies.running import runner
from topologies.studies.campaigns.probing import PROBES_MAX
from topologies.studies.campaigns.wording import cell_rows
from underlay.hosting.logs import first_and_last_lines

HOSTS = ("db-1", "db-2", "hub", "Client-with-a-long-name")
A, B, C, D = HOSTS
SERVER = """
import pathlib, select, socket, sys, time
own, label, *hosts = sys.argv[1:]
udp = socket.socket(type=socket.SOCK_DGRAM)
udp.bind((own, 9000))
heard = set()
while True:
    for host in hosts:
        udp.sendto(f"{pathlib.Path(label).read_text()}:{own}".encode(), (host, 9000))
    while select.select([udp], [], [], 0)[0]:
        message = udp.recv(100).decode()
        if message not in heard:
            heard.add(message)
            print(message)
    if all(f"start:{host}" in heard for host in hosts):
        pathlib.Path(own).touch()
    time.sleep(0.05)
"""
"""Sends the text of a file to all hosts, and prints what arrives. It is ready once it has heard them all."""


@pytest.mark.emulation
@pytest.mark.patient
def test_faults_decide_who_reaches_whom(tmp_path):
    label = tmp_path / "label"
    label.write_text("start")
    program = {
        "name": "app",
        "devices": "*",
        "argv": [sys.executable, "-c", SERVER, "{device}", str(label), *HOSTS],
        "ready": {"command": ["test", "-e", "{device}"]},
        "lose_unsynced_writes": False,
    }
    everyone = set(permutations(HOSTS, 2))

    def heard(text):
        return {(a, b) for a, b in everyone if f"{text}:{a}" in net.logs(b).split()}

    def assert_passing(text, pairs):
        """The second round gives packets that should have been lost the time to arrive."""
        label.write_text(text)
        net.wait_for(lambda: heard(text) >= pairs)
        label.write_text(f"after-{text}")
        net.wait_for(lambda: heard(f"after-{text}") >= pairs)
        assert heard(text) == pairs

    with birdhouse.live({"network": {"shape": "plain", "hosts": HOSTS}, "program": [program]}) as net:
        assert tuple(net.status()["devices"]) == HOSTS
        check_multicast(net, B, [A, C, D])
        net.fault("partition", groups=[["db-*"]])
        assert_passing("split", {(A, B), (B, A), (C, D), (D, C)})
        net.fault("heal")
        net.fault("link-down", between=[A, B])
        net.fault("one-way-cut", between=[C, D])
        assert_passing("bridge", everyone - {(A, B), (B, A), (C, D)})
        with pytest.raises(birdhouse.InputError, match="no sink"):
            net.observations()


@pytest.mark.parametrize("count", [0, 15, 16, 10_000])
def test_the_output_of_a_failed_start_keeps_both_ends(tmp_path, count):
    lines = [f"line {n}" for n in range(count)]
    log = tmp_path / "app.log"
    log.write_text("earlier\n" + "\n".join(lines))
    if count > 15:
        lines[5:-10] = ["..."]
    assert list(first_and_last_lines(log, len("earlier\n"))) == lines


@pytest.fixture
def never_late(monkeypatch):
    """A campaign leaves out late runs. What `echo` prints does not depend on the machine's timing."""
    from underlay.emulation.run.supervisor import Supervisor  # needs Linux

    monkeypatch.setattr(Supervisor, "_give_up_if_wanted", lambda *_, **__: None)
    monkeypatch.setattr(runner, "_validity", lambda *_: EmulationValidity("valid", ""))


@pytest.mark.emulation
@pytest.mark.patient
@pytest.mark.usefixtures("never_late")
def test_a_campaign_judges_a_sweep_by_the_programs_figures(tmp_path):
    program = {
        "name": "app",
        "devices": "a",
        "argv": ["echo", "0"],
        "figures": {"answer": "(.+)"},
        "expected_to_end": True,
    }
    spec = {
        "duration_s": 2,
        "network": {"shape": "plain", "hosts": ["a", "b"]},
        "program": [program],
        "expect": {"answer_median": "< 5"},
    }
    settings = {"program.app.argv.1": [1, 9]}
    campaign = birdhouse.campaign(spec, seeds=1, settings=settings, shrink=0, out=tmp_path / "campaign")
    rows = [(row["answer_median"], row["failures"]) for row in campaign.table()]
    assert rows == [(1, ""), (9, "expect.answer_median")]
    assert [row["runs"] for row in cell_rows(campaign)] == ["argv.1=1", "argv.1=9"]
    (line, *_) = campaign.plot(figure="answer_mean").axes[0].lines
    assert list(line.get_ydata()) == [1, 9]

    again = birdhouse.run(campaign.folder / "worst-1.toml", out=tmp_path / "again", report=False)
    assert again.table()[0]["answer_median"] == 9
    assert birdhouse.check(again.folder / "spec.toml").duration_s == 2
    with pytest.raises(birdhouse.InputError, match="plain network has no readings"):
        again.why()


CUTS = [{"kind": "link-down", "between": ["a", "b"], "at_s": at_s, "for_s": 0.1} for at_s in (0.1, 0.4)]
RANDOM_CUTS = [{"kind": "link-down", "between": ["a", "b"], "mtbf_s": 0.1, "mttr_s": 0.1}]


@pytest.mark.emulation
@pytest.mark.patient
@pytest.mark.usefixtures("never_late")
@pytest.mark.parametrize(("faults", "candidates"), [({"fault": CUTS}, 0), ({"random_fault": RANDOM_CUTS}, 1)])
def test_a_campaign_shrinks_only_random_faults_and_shows_it(tmp_path, monkeypatch, faults, candidates):
    monkeypatch.setitem(PROBES_MAX, "mininet", 1)
    program = {"name": "app", "devices": "a", "argv": ["echo", "9"], "figures": {"answer": "(.+)"}}
    spec = {
        "duration_s": 1,
        "network": {"shape": "plain", "hosts": ["a", "b"]},
        "program": [program | {"expected_to_end": True}],
        "expect": {"answer_median": "< 5"},
    }
    said = []
    campaign = birdhouse.campaign(spec | faults, seeds=1, out=tmp_path / "out", say=said.append, report=False)
    (shrunk,) = campaign.shrunk
    assert len(shrunk.faults) > 1
    assert sum("up to 1 candidates of at least" in line for line in said) == candidates
    assert sum("[1/1] trying" in line for line in said) == candidates
    assert (campaign.folder / "shrinking.jsonl").exists() == bool(candidates)
    assert birdhouse.check(campaign.folder / shrunk.file).duration_s == 1
