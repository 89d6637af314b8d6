"""The map over worker processes."""

import os
import subprocess
import sys
from itertools import count, islice

import pytest

from topologies.running.parallel import local_workers, worker_count
from underlay.errors import InputError, RunFailed

pytestmark = pytest.mark.integration


def parallel_map(function, items, workers):
    with local_workers(workers) as pool:
        yield from pool.map(function, items)


@pytest.mark.parametrize("workers", [1, 2])
def test_results_keep_their_order_and_items_are_drawn_lazily(workers):
    with local_workers(workers) as pool:
        assert list(islice(pool.map(str, count()), 50)) == [str(n) for n in range(50)]
        assert sorted(pool.unordered(abs, range(-30, 0))) == list(range(1, 31))
        assert list(pool.map(print, ["printing does not disturb the replies"])) == [None]


def test_an_error_arrives_whole_in_the_place_of_its_item():
    results = parallel_map(worker_count, [3, 0, 4], workers=2)
    assert next(results) == 3
    with pytest.raises(InputError, match="cannot use 0 workers") as caught:
        next(results)
    assert caught.value.key == "--workers"


def test_a_worker_that_dies_is_an_error():
    with pytest.raises(RunFailed, match="ended with status 7"):
        list(parallel_map(os._exit, [7], workers=2))


def test_a_script_needs_no_main_guard_and_its_workers_die_with_it(tmp_path):
    script = tmp_path / "mine.py"
    script.write_text(
        "from topologies.running.parallel import local_workers\n"
        "print('once', flush=True)\n"
        "busy = 'import os, time; os.write(2, b\"busy\"); time.sleep(1e6)'\n"
        "with local_workers(2) as pool: list(pool.map(exec, [busy, busy]))\n"
    )
    with subprocess.Popen([sys.executable, script], stdout=subprocess.PIPE, stderr=subprocess.PIPE) as parent:
        assert parent.stderr.read(8) == b"busybusy"
        parent.kill()
        assert parent.stderr.read() == b"", "the pipe ends only when the workers have exited"
        assert parent.stdout.read() == b"once\n"


def test_forks_repeat_no_output_and_die_with_their_parent():
    code = (
        "from topologies.running.parallel import prompt_workers\n"
        "print('once')\n"
        "busy = 'import os, sys, time; sys.stdout.flush(); os.write(2, b\"busy\"); time.sleep(1e6)'\n"
        "with prompt_workers(2, print) as pool: list(pool.map(exec, [busy, busy]))\n"
    )
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(
        [sys.executable, "-c", code], env=os.environ | {"PYTHONUNBUFFERED": ""}, **pipes
    ) as parent:
        assert parent.stderr.read(8) == b"busybusy"
        parent.kill()
        assert parent.stderr.read() == b"", "the pipe ends only when the workers have exited"
        assert parent.stdout.read() == b"once\n"
