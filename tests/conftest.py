"""What all tests share: how many seeds a sweep tries, how it is replayed, when a test may be skipped.

A test of seeded behaviour takes the argument ``seed`` and says how many to try::

    @pytest.mark.sweep(20)
    def test_everyone_hears_everything(seed: int) -> None: ...

Every run tries the same seeds and examples, unless it explores. ``pytest --seeds 1000`` does (``make soak``):
a sweep then tries seed 0 and 999 fresh ones, and a Hypothesis test 1,000 fresh examples.
``--first-seed 417 --seeds 1`` tries just that seed, and a failing seed prints this command.
``make test`` runs the first seed of the core's sweeps (`stages`). Later fixed seeds have the mark ``slow``.
A test that takes minutes has ``sweep(1, cost=50)``, and tries one seed for every 50 of ``--seeds``.
With ``sweep(0)`` it runs only under ``--seeds``.

A test that fails leaves no process, and no test depends on the signals that pytest inherited (`processes`).
"""

import gc
import os
import random
import shlex
import shutil
import uuid
from collections.abc import Generator, Iterator
from functools import cache
from pathlib import Path
from typing import Any, NoReturn

import pytest
from typer.main import get_command

from tests.hypothesis_examples import Examples
from tests.missing_marks import MissingMarks
from tests.needs import IN_CI, skip_or_fail
from tests.processes import OWNER, end_processes_of, reset_signals
from tests.stages import STAGES, Selection, marks_of, marks_of_file, stage_of
from tools.mininet_access import find_access
from underlay.kernel.system import LINUX, find_program

FRESH = pytest.StashKey[int | None]()
"""The first of the seeds that are tried in this run only. None unless the run explores."""
FAILED = pytest.StashKey[bool]()


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("birdhouse")
    group.addoption(
        "--seeds", type=int, metavar="N", help="explore: try N fresh seeds or examples in each test"
    )
    group.addoption(
        "--first-seed", type=int, metavar="K", help="start each sweep at seed K, and try nothing fresh"
    )
    group.addoption("--stage", choices=STAGES, help="run only this stage's tests (tests/stages.py)")
    group.addoption("--stage-index", type=Path, metavar="FILE", help="with --stage: list each stage's files")


def pytest_configure(config: pytest.Config) -> None:
    reset_signals()
    gc.set_threshold(20_000)  # With the default of 700, a quarter of the start-up is garbage collection.
    os.environ["COLUMNS"] = ""  # readline sets it for child processes, unseen by os.environ
    del os.environ["COLUMNS"]
    # With any of these, Typer colours the text that tests read.
    for name in ("GITHUB_ACTIONS", "FORCE_COLOR", "PY_COLORS"):
        os.environ.pop(name, None)
    os.environ.pop("PYTEST_ADDOPTS", None)  # These options are not meant for a pytest that a test starts.
    patch = pytest.MonkeyPatch()
    config.add_cleanup(patch.undo)
    fresh = config.stash[FRESH] = first_fresh_seed(config)
    config.pluginmanager.register(Examples(patch, config.getoption("--seeds"), explores=fresh is not None))
    # This fixes the order of sets in the workers of pytest-xdist, and in the processes that tests start.
    os.environ.setdefault("PYTHONHASHSEED", str(fresh or 0))
    if config.getoption("--stage"):
        config.pluginmanager.register(
            Selection(config.getoption("--stage"), config.getoption("--stage-index"))
        )
    if IN_CI:  # On another kind of machine, the product may start other processes.
        config.pluginmanager.register(MissingMarks(patch))


def first_fresh_seed(config: pytest.Config) -> int | None:
    if not config.getoption("--seeds") or config.getoption("--first-seed") is not None:
        return None
    if hasattr(config, "workerinput"):
        return config.workerinput["fresh"]
    return random.SystemRandom().randrange(10**6, 10**9)


def pytest_report_header(config: pytest.Config) -> str:
    if config.stash[FRESH] is None:
        return "fixed seeds and examples"
    return f"exploring: fresh examples, and fresh seeds from {config.stash[FRESH]} on"


@pytest.hookimpl(optionalhook=True)
def pytest_configure_node(node: Any) -> None:
    """Workers of pytest-xdist must all try the same seeds."""
    node.workerinput["fresh"] = node.config.stash[FRESH]


def pytest_pycollect_makemodule(module_path: Path, parent: pytest.Collector) -> pytest.Module | None:
    if not LINUX and "linux" in marks_of_file(module_path):
        return LinuxOnlyFile.from_parent(parent, path=module_path)
    return None


class LinuxOnlyFile(pytest.Module):
    """A file that is skipped without being imported, because its imports may need Linux too."""

    def collect(self) -> NoReturn:
        skip_or_fail("Linux")


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    sweep = metafunc.definition.get_closest_marker("sweep")
    if sweep is None:
        return
    (default,) = sweep.args
    first = metafunc.config.getoption("--first-seed") or 0
    requested = metafunc.config.getoption("--seeds")
    count = max(1, requested // sweep.kwargs.get("cost", 1)) if requested else default
    seeds: list[Any] = list(range(first, first + count))
    fresh = metafunc.config.stash[FRESH]
    if fresh is not None:  # Seed 0 stays, because some sweeps have their largest case there.
        seeds[1:] = range(fresh, fresh + count - 1)
    if not requested:
        seeds[1:] = [pytest.param(seed, marks=pytest.mark.slow) for seed in seeds[1:]]
    metafunc.parametrize("seed", seeds, ids=lambda seed: f"seed {seed}")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Deselect the sweeps that have no seed in this run. pytest would report them as skipped."""
    config.hook.pytest_deselected(items=[item for item in items if lacks_seed(item)])
    items[:] = [item for item in items if not lacks_seed(item)]


def lacks_seed(item: pytest.Item) -> bool:
    if not isinstance(item, pytest.Function) or not item.get_closest_marker("sweep"):
        return False
    return not isinstance(item.callspec.params["seed"], int)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed:
        item.stash[FAILED] = True
    if report.failed and item.get_closest_marker("sweep") and isinstance(item, pytest.Function):
        test = item.nodeid.partition("[")[0]
        replay = ["pytest", test, "--first-seed", str(item.callspec.params["seed"]), "--seeds", "1"]
        report.sections.append(("replay this seed with", shlex.join(replay)))
    return report


@pytest.fixture(autouse=True, scope="module")
def _cheap_garbage_collection() -> None:
    """Hide from the garbage collector all objects that are older than this file's tests.

    Each long simulation ends with a full collection. Scanning pytest's items and all imported modules takes
    half a second, which is several times as long as most of these simulations.
    """
    gc.collect()
    gc.freeze()


@pytest.fixture(autouse=True, scope="session")
def _one_command_line_parser() -> Iterator[None]:
    """Typer's `CliRunner` would build the parsers of all commands again for each call."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("typer.testing._get_command", cache(get_command))
        yield


@pytest.fixture(autouse=True, scope="session")
def _own_folder_for_a_second_pytest(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Keep any pytest that a test starts away from the temporary files of earlier runs.

    When pytest exits, it deletes those of all but the last three runs. For a full run, that takes minutes.
    """
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTEST_DEBUG_TEMPROOT", str(tmp_path_factory.getbasetemp()))
        yield


@pytest.fixture(autouse=True)
def _no_process_after_a_failure(request: pytest.FixtureRequest) -> Iterator[None]:
    """Fixtures of a wider scope start before this one, so their processes are not marked."""
    owner = uuid.uuid4().hex
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(OWNER, owner)
        yield
    if request.node.stash.get(FAILED, False):
        end_processes_of(owner)


@pytest.fixture(autouse=True)
def _few_repetitions_beside_other_tests(request: pytest.FixtureRequest) -> Iterator[None]:
    """Other tests make a patient test's runs late. It must not spend ten minutes on getting a valid one."""
    with pytest.MonkeyPatch.context() as patch:
        if request.node.get_closest_marker("patient"):
            patch.setattr("topologies.running.time_budget.EXTRA_S", 45.0)
        yield


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Skip a test whose marks name something that this machine lacks, or fail it in CI."""
    missing = [*missing_programs(item), *missing_in_system(item)]
    if missing:
        skip_or_fail(" and ".join(missing))


def missing_programs(item: pytest.Item) -> Iterator[str]:
    for marker in item.iter_markers("needs"):
        if not any(map(find_program, marker.args)):
            yield " or ".join(marker.args)


def missing_in_system(item: pytest.Item) -> Iterator[str]:
    marks = marks_of(item)
    uses_mininet = bool(marks & {"emulation", "netem"})
    # The tests of `make test` use only the command, which also runs Mininet in a user namespace.
    uses_root = "root" in marks or (uses_mininet and stage_of(item) != "short-mininet")
    if not LINUX and (uses_mininet or uses_root or "linux" in marks):
        yield "Linux"
    elif uses_root and os.geteuid() != 0:
        yield "root"
    elif "netem" in marks and not has_netem():
        yield "a kernel with sch_netem (`make netem` boots one)"
    elif "emulation" in marks and mininet_problem():
        yield f"Mininet ({mininet_problem()})"
    elif uses_mininet and uses_root and shutil.which("mnexec") is None:
        yield "Mininet's mnexec"


@cache
def mininet_problem() -> str:
    return find_access(sudo=()).problem


def has_netem() -> bool:
    from underlay.emulation.run import doctor

    return any(finding.name == "netem" and finding.good for finding in doctor.examine())
