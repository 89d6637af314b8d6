"""The logs of `[[program]]` tables: their times, and the search for a text in them."""

import os
import re

import pytest

import birdhouse
from underlay.emulation.run.log_search import LogSearch
from underlay.emulation.run.timed_logs import LINE_BYTES_MAX, StampedFile, TimedLogs, without_stamps
from underlay.errors import RunFailed

LONGEST = b"x" * LINE_BYTES_MAX


@pytest.mark.parametrize(
    ("outputs", "expected"),
    [
        pytest.param([b"a\n\nb\n", b"c\n"], b"9.000 a\n9.000 \n9.000 b\n10.000 c\n", id="whole lines"),
        pytest.param([b"a\nb", b"c\n"], b"9.000 a\n10.000 bc\n", id="a line has the time of its end"),
        pytest.param([b"a\n", b"\xff"], b"9.000 a\n10.000 \xff\n", id="the last line lacks a newline"),
        pytest.param(
            [LONGEST + b"y", b"z\na\n"], b"10.000 " + LONGEST + b"\n10.000 a\n", id="a long line is cut"
        ),
    ],
)
def test_each_line_begins_with_its_time(tmp_path, outputs, expected):
    file = StampedFile(tmp_path / "log")
    for t_s, output in enumerate(outputs, 9):
        file.write(output, t_s)
    file.close()
    assert (tmp_path / "log").read_bytes() == expected


@pytest.mark.parametrize("timed", [True, False])
@pytest.mark.parametrize(
    ("text", "outputs", "expected"),
    [
        ("ready", [b"rea", b"dy", b" now", b"\n", b"ready\n"], [False, True, False, False, True]),
        ("0", [b"a\n", b"b", b"0\n"], [False, False, True]),
        ("a\nb", [b"a\n", b"b\n", b"b\n"], [False, True, False]),
    ],
)
def test_search_finds_each_occurrence_once_and_skips_times(tmp_path, timed, text, outputs, expected):
    log = tmp_path / "log"
    search = LogSearch(log, text, 0, timed=timed)
    assert not search.finds_more()
    file = StampedFile(log)
    found = []
    for t_s, output in enumerate(outputs, 9):
        if timed:
            file.write(output, t_s)
        else:
            log.write_bytes(log.read_bytes() + output)
        found.append(search.finds_more())
    file.close()
    assert found == expected


@pytest.mark.linux
@pytest.mark.integration
def test_a_reader_that_cannot_write_fails_the_run(tmp_path):
    logs = TimedLogs()
    terminal = logs.add(tmp_path / "missing" / "log")
    with pytest.raises(RunFailed, match="writes the programs' logs"), logs.reading():
        pass
    os.close(terminal)


def run_on_a(folder, script, faults=(), duration_s=2, **keys):
    program = {"name": "p", "devices": "a", "argv": ["sh", "-c", script], **keys}
    network = {"shape": "plain", "hosts": ["a", "b"]}
    spec = {"network": network, "duration_s": duration_s, "program": [program], "fault": list(faults)}
    birdhouse.run(spec, out=folder / "run")
    log = (folder / "run/logs/a-p.log").read_bytes()
    assert len(re.findall(rb"(?m)^\d+\.\d{3} ", log)) == log.count(b"\n")
    return log


@pytest.mark.emulation
@pytest.mark.patient
def test_a_crash_in_the_middle_of_a_line_loses_nothing(tmp_path):
    script = "test -t 1 && echo $TERM >&2; printf half; exec sleep 1000"
    crash = {"kind": "crash", "device": "a", "at_s": 0.5, "for_s": 0.5}
    log = run_on_a(tmp_path, script, [crash], duration_s=3, ready={"log": "half"})
    assert without_stamps(log) == b"dumb\nhalf\n" * 2
    times_s = [float(line.split()[0]) for line in log.splitlines()]
    assert times_s[:2] == [0, 0]
    assert times_s[2] >= 1


@pytest.mark.emulation
@pytest.mark.patient
def test_a_million_lines_are_all_logged(tmp_path):
    ready = {"log": "done", "timeout_s": 120}
    log = run_on_a(tmp_path, "seq 1000000; echo done", ready=ready, expected_to_end=True)
    assert without_stamps(log).split() == [*(b"%d" % n for n in range(1, 1_000_001)), b"done"]


@pytest.mark.emulation
@pytest.mark.patient
def test_an_error_shows_the_last_lines_without_times(tmp_path):
    with pytest.raises(RunFailed, match=r"(?s)Its output:\n  1\n.*\n  50000\n  bad option$"):
        run_on_a(tmp_path, "seq 50000; printf 'bad option'; exit 3", ready={"port": 80})
