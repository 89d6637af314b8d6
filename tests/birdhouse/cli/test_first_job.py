"""What a newcomer's first commands print, and to which stream."""

import subprocess
import sys

import pytest

from gateway.api_client import ApiClient, ApiError
from gateway.mapreduce.compute.requests import MapRequest
from gateway.mapreduce.compute.scratch import DiskScratch
from gateway.mapreduce.compute.tasks import map_with_retries
from gateway.mapreduce.inputs.splits import split_files
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.output.results import Result
from gateway.mapreduce.output.task_diagnostics import task_diagnostics
from tests.launcher import MAIN, invoke
from underlay.diagnostics import visible

CHATTY = """
from birdhouse import Job

print("loading")

def mapper(line):
    print("mapping")
    yield line.text, 1

def reducer(word, counts):
    print("reducing")
    yield word, sum(counts)

job = Job(mapper, reducer)
"""
CTRL_C = """
import sys

def interrupt(event, arguments):
    if event == "import" and arguments[0] == "typer":
        raise KeyboardInterrupt

sys.addaudithook(interrupt)
"""


def python(*arguments):
    return subprocess.run([sys.executable, "-c", *arguments], capture_output=True, text=True, check=False)


@pytest.mark.integration
def test_prints_and_the_hint_about_keys_stay_out_of_the_result(tmp_path):
    job, words = tmp_path / "chatty.py", tmp_path / "words.txt"
    job.write_text(CHATTY)
    words.write_text("wren\nwren\n")
    done = python(MAIN, "job", "run", job, "--input", words, "--format", "csv")
    for text in ("loading", "mapping", "reducing", "reducer-repeats-key"):
        assert text in done.stderr
    assert done.stdout == 'key,value\nwren,"[""wren"",2]"\n'

    job.write_text(CHATTY.replace("Job(mapper, reducer)", "Job(mapper, reducer, combiner=reducer)"))
    assert "the combiner yields (key, value)" in python(MAIN, "job", "run", job, "--input", words).stderr


@pytest.mark.integration
def test_ctrl_c_during_the_imports_prints_no_traceback():
    done = python(CTRL_C + MAIN)
    assert (done.returncode, done.stderr) == (130, "birdhouse: interrupted\n")


@pytest.mark.parametrize(
    ("options", "status", "reported"),
    [([], 0, False), ([], 401, True), (["--json"], 0, True), (["--at", "http://127.0.0.1:1"], 0, True)],
)
def test_listing_the_ready_made_jobs_needs_no_gateway(monkeypatch, options, status, reported):
    def refuse(*_, **__):
        raise ApiError("refused", status)

    monkeypatch.setattr(ApiClient, "request", refuse)
    output = invoke(["job", "list", *options]).output
    assert "wordcount" in output
    assert ("refused" in output) == reported


def test_a_record_that_killed_two_attempts_is_named_in_a_warning(tmp_path):
    words = tmp_path / "words.txt"
    words.write_text("wren\nrobin\n")
    source = ready_made("wordcount")
    request = MapRequest(source, split_files([words])[0], "m", skip=frozenset({1}))
    mapped = map_with_retries(request, DiskScratch(tmp_path / "tasks", isolated=False))
    (warning,) = visible(task_diagnostics(Result.of(load(source), [], [mapped], [])))
    assert "skipped 1 record" in warning.message
    assert "died twice at the record words.txt" in warning.message
