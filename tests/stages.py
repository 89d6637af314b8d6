"""Divides the tests into stages by cost and needs. `tools/run_tests.py` runs each as `pytest --stage NAME`.

Every test belongs to exactly one stage, so none is lost and none runs twice. A test without a mark is
cheap, and needs only pytest's process. `pyproject.toml` defines the marks, and `missing_marks` checks them.

`make test` runs every test that is not marked as slow, or as needing more than its set-up provides.
"""

import json
import re
from collections import defaultdict
from math import ceil
from pathlib import Path
from zlib import crc32

import pytest

STAGES = ("short-mininet", "short", "user", "root", "compute", "alone", "long", "long-alone", "netem")

LONG = (
    # Sweeps and large tables of inputs.
    "tests/gateway/imports/client/test_files.py",
    "tests/gateway/imports/client/test_history.py",
    "tests/gateway/imports/client/test_markers.py",
    "tests/gateway/imports/client/test_names.py",
    "tests/gateway/imports/client/test_same_answers.py",
    "tests/gateway/mapreduce/test_units.py",
    "tests/gateway/mapreduce/test_unused_columns.py",
    "tests/gateway/mapreduce/test_executors.py",
    "tests/gateway/service/model/test_service.py",
    "tests/gateway/service/test_restoring.py::test_a_merge_keeps_each_reading_once_with_its_later_time",
    "tests/compat/test_released_tables.py",
    "tests/matrix/test_matrix.py",
    "tests/matrix/test_rewriting.py",
    "tests/matrix/test_unit_rules.py",
    "tests/topologies/capacity/test_capacity.py",
    # Whole studies, and large inputs.
    "tests/kv/sharding/test_pause.py::test_10_000_keys",
    "tests/topologies/studies/campaigns/test_stored_folders.py::test_a_report_executes_neither",
    "tests/topologies/planning/test_quickstart_retention.py::test_the_disks_stop_growing",
    "tests/topologies/studies/questions/test_bundled.py",
    # The manual's longer pages. CI runs the README, the tutorial, the reference and the chapters on data.
    "tests/docs/test_commands.py::test_page_works_without_root[docs/algorithms/",
    "tests/docs/test_commands.py::test_page_works_without_root[docs/compare/",
    "tests/docs/test_commands.py::test_page_works_without_root[docs/failures/",
    "tests/topologies/test_contributing.py",
    # Other programs, versions and ways to install.
    "tests/compat/test_stored_service.py::test_a_restored_backup_the_packed_folder",
    "tests/gateway/mapreduce/test_s3.py::test_dask_",
    "tests/gateway/mapreduce/test_second_engine.py",
    "tests/gateway/service/test_outside_programs.py",
    "tests/gateway/service/test_upgrade.py::test_a_host_of_an_older_release_",
    "tests/gateway/service/test_upgrade.py::test_keys_that_0_6_0_",
    "tests/test_same_verdict.py",
    "tests/tools/test_setup.py",
    "tests/tools/test_vagrant_commands.py",
)
"""Prefixes of the tests that take too long for CI."""

SAMPLED = (
    # Tables of inputs, where each case runs a whole job or import.
    "tests/birdhouse/cli/test_broken_lines.py",
    "tests/compat/test_pinned_answers.py",
    "tests/gateway/imports/client/test_applied_meanings.py",
    "tests/gateway/imports/client/test_conflicts.py",
    "tests/gateway/imports/client/test_stored_before.py",
    "tests/gateway/mapreduce/model/test_time_weighted.py",
    "tests/gateway/mapreduce/test_error_codes.py",
    "tests/gateway/mapreduce/test_repeated_rows.py",
    "tests/gateway/mapreduce/test_times_and_units.py",
    # Planted bugs, which test the tests.
    "tests/examples/test_kits.py::test_a_planted_bug_",
    "tests/kv/races/test_races.py::test_a_planted_race_",
    # Variants of a long simulation.
    "tests/edge/queues/test_device_queue.py::test_an_overloaded_link_",
    "tests/gateway/ingest/test_flood.py",
    "tests/topologies/laws/test_spares.py::test_they_hold_with_photographs",
    "tests/topologies/metrics/ledger/test_blame.py::test_the_range_of_a_fault_",
    "tests/topologies/metrics/ledger/test_rerouting.py::test_an_outage_is_charged_",
    "tests/topologies/metrics/test_one_off_faults.py",
    "tests/topologies/network/test_large_networks.py",
    "tests/topologies/planning/test_gossip.py",
    "tests/topologies/planning/test_gossip_quiet.py",
    "tests/topologies/planning/test_pictures.py::test_a_megabyte_",
    "tests/topologies/planning/test_redundant_gateways.py",
    "tests/topologies/planning/test_sleep_state.py::test_a_short_run_projects_",
    # Many runs on Mininet, in real time.
    "tests/parity/test_parity.py",
    "tests/topologies/test_qos_0.py::test_it_sends_fewer_bytes_on_mininet_too",
)
"""Prefixes of the tests with too many costly cases for CI. It runs a third of each test's cases."""

_OUTSIDE_CI = {"user": "long", "compute": "long", "root": "long-alone", "alone": "long-alone"}
"""Where each stage's tests go if CI leaves them out. `make test` always keeps its own."""
_CI_SEEDS = 2
_CI_TRIES_ALL_SEEDS = ("tests/gateway/test_races.py", "tests/kv/races/", "tests/topologies/laws/")
"""These seeds are chosen samples. Of any other sweep without root, CI tries only the first few."""

_SLOW = {"experiment", "slow"}
_NEEDS_MORE = {"emulation", "integration", "needs", "netem", "root"}
_NOT_SHORT = _SLOW | _NEEDS_MORE
_END_TO_END = Path(__file__).with_name("end_to_end")
_FILE_MARKS = re.compile(r"^pytestmark = (?:\[.*?\]|[^\n]*)", re.MULTILINE | re.DOTALL)
_SHARED_TIMEOUT_S = 900
"""Replaces each test's own limit in `compute` and `root`, which share the machine.

At its low priority, `compute` may get less than a tenth of a core. A command that is late on Mininet may
repeat its runs for ten minutes.
"""


def divide(items: list[pytest.Item]) -> dict[str, list[pytest.Item]]:
    """The tests of each stage. The first two stages are `make test`."""
    by_stage: dict[str, list[pytest.Item]] = {stage: [] for stage in STAGES}
    movable = [item for item in items if stage_of(item) in _OUTSIDE_CI]
    left_out = {item.nodeid for item in movable if item.nodeid.startswith(LONG) or _is_extra_seed(item)}
    cases = [item.nodeid for item in movable if item.nodeid.startswith(SAMPLED)]
    left_out |= beyond_sample([case for case in cases if case not in left_out])
    for item in items:
        stage = stage_of(item)
        by_stage[_OUTSIDE_CI[stage] if item.nodeid in left_out else stage].append(item)
    return by_stage


def beyond_sample(cases: list[str]) -> set[str]:
    """The cases that CI leaves out. It keeps a third of each test's cases, rounded up.

    A hash of the name chooses them, because taking every third case could miss some values of a parameter.
    """
    by_test = defaultdict(list)
    for case in sorted(cases, key=lambda case: (crc32(case.encode()), case)):
        by_test[case.partition("[")[0]].append(case)
    return {case for group in by_test.values() for case in group[ceil(len(group) / 3) :]}


def _is_extra_seed(item: pytest.Item) -> bool:
    if "sweep" not in marks_of(item) or item.nodeid.startswith(_CI_TRIES_ALL_SEEDS):
        return False
    if stage_of(item) not in ("user", "compute"):
        return False
    seed = item.callspec.params["seed"]
    return isinstance(seed, int) and seed >= _CI_SEEDS


def stage_of(item: pytest.Item) -> str:
    """The stage that this test's marks and folder qualify it for."""
    marks = marks_of(item)
    if "netem" in marks:
        return "netem"
    if item.path.is_relative_to(_END_TO_END):
        return "short-mininet" if "emulation" in marks else "short"
    if "emulation" in marks:
        return "root" if "patient" in marks else "alone"
    if "root" in marks:
        return "root"
    if marks & {"integration", "needs"} or marks >= {"smoke", "slow"}:
        return "user"
    return "compute" if marks & _SLOW else "short"


def marks_of(item: pytest.Item) -> set[str]:
    return {mark.name for mark in item.iter_markers()}


def marks_of_file(file: Path) -> set[str]:
    """Read a file's `pytestmark` without importing it, which takes time and may fail on this machine."""
    statement = _FILE_MARKS.search(file.read_text(encoding="utf-8"))
    return set(re.findall(r"pytest\.mark\.(\w+)", statement[0])) if statement else set()


def has_no_short_test(file: Path) -> bool:
    if file.is_relative_to(_END_TO_END):
        return False
    return bool(marks_of_file(file) & _NOT_SHORT)


class Selection:
    """A plugin that keeps only one stage's tests.

    Collecting all tests takes 15 s in each process. So a stage that has seen them all writes the files of
    each stage to `index`, and the later stages collect only their own.
    """

    def __init__(self, stage: str, index: Path | None) -> None:
        self._stage = stage
        self._index = index

    def pytest_ignore_collect(self, collection_path: Path) -> bool | None:
        is_test_file = collection_path.match("test_*.py")
        if self._stage == "short" and is_test_file and has_no_short_test(collection_path):
            return True
        return None

    def pytest_collection_modifyitems(self, config: pytest.Config, items: list[pytest.Item]) -> None:
        by_stage = divide(items)
        for item in [*by_stage["compute"], *by_stage["root"]]:
            item.add_marker(pytest.mark.timeout(_SHARED_TIMEOUT_S), append=False)

        for file in {item.path for item in by_stage["short"]}:
            if has_no_short_test(file):
                raise pytest.UsageError(
                    f"{file}: the stage `short` would miss its tests; simplify `pytestmark`"
                )

        # Each worker of pytest-xdist collects the same tests.
        is_first_worker = getattr(config, "workerinput", {}).get("workerid", "gw0") == "gw0"
        if self._index and is_first_worker:
            files = {stage: sorted({str(item.path) for item in by_stage[stage]}) for stage in STAGES}
            self._index.write_text(json.dumps(files))

        items[:] = by_stage.pop(self._stage)
        config.hook.pytest_deselected(items=[item for others in by_stage.values() for item in others])
