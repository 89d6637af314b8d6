"""Runs, comparisons, sweeps and survivability on the simulation, and the folders they leave."""

from __future__ import annotations

import csv
import os
import tomllib
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import msgspec
import pytest
import tomli_w

import topologies
from tests.topologies.running.small_spec import SPEC
from topologies import api
from topologies.combining import combined
from topologies.faults.export import export_timeline
from topologies.faults.victims import busiest_first, bytes_sent, kill_time_s
from topologies.manifest import Manifest
from topologies.metrics import read_summary
from topologies.network.topology import build_topology
from topologies.planning.building import build_experiment
from topologies.running import comparison as comparing
from topologies.running import folders, runner
from topologies.running.comparison import plan_comparison
from topologies.running.fabrics import choose_fabric
from topologies.running.folders import atomic_folder, new_folder
from topologies.spec.reader import load_spec
from underlay.errors import InputError, RunFailed

pytestmark = pytest.mark.integration


@pytest.fixture
def spec(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A small spec in a directory of its own, where results go as well."""
    monkeypatch.chdir(tmp_path)
    path = tmp_path / "small.toml"
    path.write_text(SPEC, encoding="utf-8")
    return path


@pytest.fixture
def without_pages(monkeypatch: pytest.MonkeyPatch) -> None:
    """Reports have tests of their own, and take longer than these runs."""

    def write(
        folders: list[Path], target: Path, names: Sequence[str] = (), *_: object, **_named: object
    ) -> None:
        assert all((folder / "manifest.json").exists() for folder in folders)
        assert len(names) in (0, len(folders))
        target.write_text("<html>", encoding="utf-8")

    for module in (runner, comparing, api):
        monkeypatch.setattr(module, "write_page", write)


@pytest.mark.usefixtures("without_pages")
class TestRun:
    """One run."""

    def test_leaves_a_folder_with_everything_in_it(self, spec: Path) -> None:
        """Resolved spec, manifest, trace, summary, report."""
        run = topologies.run(spec, "gossip", fabric="simulation", command="birdhouse run")
        assert run.folder == Path("runs/small-1")
        names = {path.name for path in run.folder.iterdir()}
        assert names == {
            "spec.toml",
            "manifest.json",
            "schedule.json",
            "sensors.json.gz",
            "trace.jsonl",
            "summary.json",
            "summary.csv",
            "report.html",
        }
        saved, original = load_spec(run.folder / "spec.toml"), load_spec(spec)
        assert (saved.architectures[0], set(saved.architectures)) == ("gossip", set(original.architectures))
        assert msgspec.structs.replace(saved, architectures=original.architectures) == original
        assert run.manifest.command == "birdhouse run"
        assert next(iter(run.trace()))["event"] == "run-started"
        (row,) = run.table()
        assert row["architecture"] == "gossip"
        assert row["delivery_ratio"] == 1.0

    def test_says_what_it_ran_on(self, spec: Path) -> None:
        """The manifest knows asked and got, and who played which part."""
        manifest = topologies.run(spec, fabric="simulation").manifest
        assert (manifest.chosen.fabric, manifest.chosen.fell_back) == ("simulation", False)
        assert manifest.verdict.validity == "valid"
        assert (manifest.sink, manifest.birdhouses) == ("sink", ("cam1", "cam2", "cam3", "cam4"))
        assert (manifest.warmup_s, manifest.stop_s) == (2, 12)

    def test_twice_is_the_same_trace_byte_for_byte(self, spec: Path) -> None:
        """And has a folder of its own."""
        one, other = (topologies.run(spec, "star", fabric="simulation") for _ in range(2))
        assert (one.folder.name, other.folder.name) == ("small-1", "small-2")
        assert (one.folder / "trace.jsonl").read_bytes() == (other.folder / "trace.jsonl").read_bytes()
        assert topologies.diff(one.folder, other.folder).same_trace

    def test_can_be_replayed_from_its_own_folder(self, spec: Path) -> None:
        """The resolved spec is a spec."""
        one = topologies.run(spec, "star", fabric="simulation", seed=9)
        other = topologies.run(one.folder / "spec.toml", "star", fabric="simulation")
        assert (one.folder / "trace.jsonl").read_bytes() == (other.folder / "trace.jsonl").read_bytes()

    def test_does_not_overwrite(self, spec: Path, tmp_path: Path) -> None:
        """What is there stays there."""
        (tmp_path / "mine").mkdir()
        (tmp_path / "mine" / "thesis.txt").write_text("years", encoding="utf-8")
        with pytest.raises(InputError, match="never overwritten"):
            topologies.run(spec, fabric="simulation", out=tmp_path / "mine")
        assert (tmp_path / "mine" / "thesis.txt").read_text(encoding="utf-8") == "years"

    def test_takes_settings(self, spec: Path) -> None:
        """Over those of the file."""
        run = topologies.run(spec, fabric="simulation", settings={"duration_s": 14, "name": "other"})
        assert (run.manifest.duration_s, run.folder.name) == (14, "other-1")


@pytest.mark.usefixtures("without_pages")
class TestCompare:
    """Several runs."""

    def test_sets_architectures_side_by_side(self, spec: Path) -> None:
        """The same observations in each; gossip does not need the hub."""
        comparison = topologies.compare(spec, fabric="simulation")
        rows = {row["architecture"]: row for row in comparison.table()}
        assert list(rows) == ["star", "gossip"]
        assert rows["star"]["observations"] == rows["gossip"]["observations"]
        assert rows["gossip"]["delivery_ratio"] > rows["star"]["delivery_ratio"]
        with (comparison.folder / "summary.csv").open(encoding="utf-8") as file:
            assert [row["architecture"] for row in csv.DictReader(file)] == ["star", "gossip"]

    def test_sweeps_settings_over_seeds(self, spec: Path) -> None:
        """Every combination, each in a folder that says which."""
        comparison = topologies.compare(
            spec,
            architectures=["gossip"],
            fabric="simulation",
            seeds=2,
            workers=1,
            settings={"links.radio.loss_ratio": [0, 0.05], "duration_s": [14]},
        )
        assert [case.folder for case in comparison.cases] == [
            "gossip,loss_ratio=0,seed=1",
            "gossip,loss_ratio=0,seed=2",
            "gossip,loss_ratio=0.05,seed=1",
            "gossip,loss_ratio=0.05,seed=2",
        ]
        assert [row["links.radio.loss_ratio"] for row in comparison.table()] == [0, 0, 0.05, 0.05]
        (together,) = comparison.together()
        assert together.names == ("loss_ratio=0", "loss_ratio=0", "loss_ratio=0.05", "loss_ratio=0.05")
        assert [path.name for path in comparison.folder.glob("*.html")] == ["report.html"]

    def test_sets_architectures_side_by_side_for_each_setting(self, spec: Path) -> None:
        """A page for each, and all of them told apart where a page is made of everything."""
        comparison = topologies.compare(
            spec,
            workers=1,
            fabric="simulation",
            settings={"links.radio.loss_ratio": [0, 0.05], "duration_s": [14]},
        )
        assert [(group.settings, group.names) for group in comparison.together()] == [
            ({"links.radio.loss_ratio": 0}, ("star", "gossip")),
            ({"links.radio.loss_ratio": 0.05}, ("star", "gossip")),
        ]
        assert len(set(comparison.names())) == 4
        pages = {path.name for path in comparison.folder.glob("*.html")}
        assert pages == {"report.html", "report,loss_ratio=0.html", "report,loss_ratio=0.05.html"}

    def test_gives_survivability_over_failures(self, spec: Path) -> None:
        """From none to K, with the same victims in every architecture."""
        comparison = topologies.compare(spec, fabric="simulation", kill=2, seeds=2, workers=2)
        assert len(comparison.cases) == 2 * 3 * 2
        for seed in (1, 2):
            victims = {c.killed for c in comparison.cases if c.seed == seed and len(c.killed or ()) == 2}
            assert len(victims) == 1
        curves = {curve.architecture: curve for curve in comparison.survivability()}
        assert [point.k for point in curves["gossip"].points] == [0, 1, 2]
        assert curves["gossip"].points[0].ratio == 1.0
        star = curves["star"].points[1]
        assert min(star.ratios) == 0, "the hub is in the sample"
        assert star.ratio == pytest.approx(max(star.ratios) * 6 / 7), "and counts as one of seven"

    def test_kills_the_busiest_first_if_told_to(self, spec: Path) -> None:
        """By the bytes it sent in the run without failures."""
        comparison = topologies.compare(
            spec, architectures=["star"], fabric="simulation", kill=1, targeted=True, workers=1
        )
        unharmed, harmed = comparison.runs
        topology = build_topology(load_spec(spec))
        assert comparison.cases[1].killed == (
            busiest_first(topology, bytes_sent(unharmed.folder / "trace.jsonl"))[0],
        )
        assert read_summary(harmed.folder).survivors.k == 1

    def test_loads_again_from_its_folder(self, spec: Path) -> None:
        """As what it is."""
        comparison = topologies.compare(spec, architectures=["gossip"], fabric="simulation")
        loaded = topologies.load(comparison.folder)
        assert isinstance(loaded, topologies.Comparison)
        assert loaded.table() == comparison.table()
        assert isinstance(topologies.load(comparison.folder / "gossip"), topologies.Run)
        with pytest.raises(InputError, match="neither a run nor a comparison"):
            topologies.load(spec.parent)
        with pytest.raises(InputError, match="is a comparison, not a run"):
            topologies.diff(comparison.folder, comparison.folder)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"kill": 0}, "--kill: cannot kill 0 devices (use 1 to 7; sinks and storage hosts are never killed)"),
        ({"kill": 8}, "--kill: cannot kill 8 devices (use 1 to 7; sinks and storage hosts are never killed)"),
        ({"architectures": ["sta"]}, "architectures: there is no architecture 'sta' (did you mean 'star'?)"),
        (
            {"settings": {"links.radio.loss_ratio": [0, 2]}},
            "links.radio.loss_ratio: expected a number <= 1.0, got 2 (for 2 %, write 0.02)",
        ),
    ],
)
def test_a_comparison_is_checked_before_anything_runs(
    spec: Path, arguments: dict[str, Any], message: str
) -> None:
    """All of its runs are."""
    with pytest.raises(InputError) as caught:
        plan_comparison(spec, **arguments)
    assert str(caught.value) == f"{spec}: {message}"


@pytest.mark.parametrize("call", ["check", "run", "compare"])
def test_traffic_to_nowhere_is_refused_before_anything_starts(call: str, tmp_path: Path) -> None:
    """With the file, the key and the nearest device."""
    path = tmp_path / "noise.toml"
    path.write_text('[[traffic]]\nsource = "cam1"\ntarget = "hubb"\nrate_kbps = 10\n')
    out = {} if call == "check" else {"out": tmp_path / "run"}
    with pytest.raises(InputError) as caught:
        getattr(topologies, call)(path, **out)
    assert (caught.value.key, caught.value.file) == ("traffic[0].target", str(path))
    assert caught.value.hint == "did you mean 'hub'?"
    assert list(tmp_path.iterdir()) == [path]


def test_victims_fail_a_quarter_into_the_counted_time(spec: Path) -> None:
    """2 to 12 s are counted."""
    assert kill_time_s(load_spec(spec)) == 4.5


class TestFolders:
    """Built aside, put in place whole, or not at all."""

    def test_a_folder_appears_when_it_is_complete(self, tmp_path: Path) -> None:
        """Not before."""
        target = tmp_path / "runs" / "a"
        with atomic_folder(target) as partial:
            (partial / "x").write_text("1", encoding="utf-8")
            assert not target.exists()
        assert (target / "x").exists()
        assert [path.name for path in target.parent.iterdir()] == ["a"]

    def test_a_failure_leaves_its_log_and_nothing_else(self, tmp_path: Path) -> None:
        """Of a bug too."""

        def fail() -> None:
            with atomic_folder(tmp_path / "a") as partial:
                (partial / "run" / "logs").mkdir(parents=True)
                (partial / "run" / "logs" / "cam1.log").write_text("ouch", encoding="utf-8")
                (partial / "trace.jsonl").write_text("{}", encoding="utf-8")
                raise RunFailed("the ether died")

        with pytest.raises(RunFailed):
            fail()
        left = {str(path.relative_to(tmp_path)) for path in tmp_path.rglob("*") if path.is_file()}
        assert left == {"a.failed/error.log", "a.failed/run/logs/cam1.log"}
        assert "the ether died" in (tmp_path / "a.failed" / "error.log").read_text(encoding="utf-8")

    @pytest.mark.parametrize("error", [KeyboardInterrupt(), InputError("no")], ids=["Ctrl-C", "bad input"])
    def test_an_aborted_run_leaves_nothing(self, tmp_path: Path, error: BaseException) -> None:
        """Nor do the folders above it that were made for it."""
        with pytest.raises(type(error)), atomic_folder(tmp_path / "runs" / "deep" / "a"):
            raise error
        assert list(tmp_path.iterdir()) == []

    def test_a_full_disk_is_a_failed_run(self, tmp_path: Path) -> None:
        """With the system's reason."""
        with (
            pytest.raises(RunFailed, match="No space left on device"),
            atomic_folder(tmp_path / "a"),
        ):
            raise OSError(28, "No space left on device")

    def test_numbers_skip_existing_folders_in_any_state(
        self, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        """Also over what another run is just building."""
        monkeypatch.chdir(tmp_path)
        for name in ("x-1", "x-2.partial", "x-3.failed"):
            (folders.DEFAULT_PARENT / name).mkdir(parents=True)
        assert new_folder("x", None) == Path("runs/x-4")

    def test_a_place_that_cannot_be_written_is_an_error(self, tmp_path: Path) -> None:
        """A file is in the way."""
        (tmp_path / "file").write_text("", encoding="utf-8")
        with (
            pytest.raises(InputError, match="cannot create the folder"),
            atomic_folder(tmp_path / "file" / "a"),
        ):
            pass


def test_a_manifest_reads_back_as_itself(tmp_path: Path, spec: Path) -> None:
    """Unlimited rates included."""
    experiment = build_experiment(load_spec(spec, [("links.radio.profile", "ideal")]), "star")
    chosen = choose_fabric(experiment.spec, "simulation")
    manifest = runner.manifest_of(experiment, chosen, runner._validity(tmp_path, chosen))
    manifest.write(tmp_path)
    assert Manifest.read(tmp_path) == manifest
    assert msgspec.json.decode((tmp_path / "manifest.json").read_bytes())["links"][0]["rate_kbps"] is not None


def test_a_report_pools_only_like_runs_and_each_once(tmp_path):
    spec = tmp_path / "small.toml"
    spec.write_text(SPEC)

    def compared(name, **arguments):
        fixed = {"architectures": "unconfirmed", "fabric": "simulation", "report": False, "workers": 1}
        return topologies.compare(spec, out=tmp_path / name, **fixed, **arguments).folder

    one, two = compared("one"), compared("two", seeds=2)
    lossy = compared("lossy", settings={"links.radio.loss_ratio": 0.3})
    assert combined([one, two])[1:] == (["unconfirmed"] * 2, [])
    saved = next(one.glob("*/spec.toml"))  # a worker process writes some defaults out
    saved.write_text(saved.read_text().replace("[gateway]\n", '[gateway]\nunmatched = "store"\n'))
    assert "unmatched" in saved.read_text()
    assert combined([one, two])[1:] == (["unconfirmed"] * 2, [])
    assert combined([one, lossy]).names == ["unconfirmed in one", "unconfirmed in lossy"]
    page = topologies.report([one, lossy], tmp_path / "page.html").read_text()
    assert "folders-differ" in page
    assert "(links.radio.loss_ratio)" in page
    swept = compared("swept", settings={"seed": [2, 3]})
    assert combined([two, swept])[1:] == (["unconfirmed"] * 3, [])


def test_a_report_never_pools_the_sweeps_of_two_architectures(tmp_path):
    (spec := tmp_path / "small.toml").write_text(SPEC)
    fixed = {"fabric": "simulation", "report": False, "workers": 1, "settings": {"deadline_s": [1, 2]}}
    folders = [
        topologies.compare(spec, architectures=name, seed=seed, out=tmp_path / name, **fixed).folder
        for seed, name in enumerate(["star", "unconfirmed"])
    ]
    assert len(set(combined(folders).names)) == 4


def run_of(folder, name, seed, spec="s.toml", architecture="unconfirmed"):
    fixed = {"fabric": "simulation", "report": False}
    return topologies.run(folder / spec, architecture, seed=seed, out=folder / name, **fixed).folder


def test_runs_of_an_edited_protocol_are_not_pooled(tmp_path):
    (tmp_path / "s.toml").write_text(SPEC)
    protocol = topologies.new(tmp_path / "mine.py")
    one, two = (run_of(tmp_path, f"run{seed}", seed, architecture=protocol) for seed in (1, 2))
    protocol.write_text(protocol.read_text().replace("= 16", "= 1"))
    edited = run_of(tmp_path, "edited", 3, architecture=protocol)
    assert combined([one, two]).names == ["mine"] * 2
    assert combined([one, edited]).names == ["mine in run1", "mine in edited"]
    assert "protocol.mine (SHA-256)" in [setting.name for setting in topologies.diff(one, edited).settings]


def test_a_named_file_is_found_from_the_results_and_its_edits_are_noticed(tmp_path):
    keys = tomllib.loads(SPEC) | {"sensor": [{"file": "t.csv", "period_s": 1}]}
    (tmp_path / "s.toml").write_text(tomli_w.dumps(keys))
    (tmp_path / "t.csv").write_text("time,depth\n9,1\n")
    first = run_of(tmp_path, "first", 1)
    assert not combined([first, run_of(tmp_path, "again", 2, "first/spec.toml")]).warnings
    (tmp_path / "t.csv").write_text("time,depth\n9,2\n")
    (warning,) = combined([first, run_of(tmp_path, "edited", 2)]).warnings
    assert (warning.code, warning.subjects) == ("folders-differ", ("sensor",))


def test_a_report_replaces_no_other_file(tmp_path):
    (spec := tmp_path / "s.toml").write_text(SPEC)
    with pytest.raises(InputError, match="is not an earlier report"):
        topologies.report(run_of(tmp_path, "run", 1), spec)
    assert spec.read_text() == SPEC


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("notes.txt", "years of work"),
        ("notes.md", 'Perfetto reads "traceEvents".'),
        ("index.html", "<!doctype html>\n<title>My birdhouse</title>"),
        ("design.mmd", "sequenceDiagram\n  a->>b: hello"),
    ],
)
def test_a_report_replaces_no_text_of_the_user(tmp_path, name, text):
    (tmp_path / "s.toml").write_text(SPEC)
    (target := tmp_path / name).write_text(text)
    with pytest.raises(InputError, match="is not an earlier report"):
        topologies.report(run_of(tmp_path, "run", 1), target)
    assert target.read_text() == text


@pytest.mark.parametrize("older", ["summary.json", "trace.jsonl"])
def test_a_cut_trace_is_reported_and_costs_no_saved_figure(tmp_path, caplog, older):
    (tmp_path / "s.toml").write_text(SPEC)
    folder = run_of(tmp_path, "run", 1)
    saved, row = (folder / "summary.csv").read_bytes(), topologies.load(folder).summary.row
    trace = (folder / "trace.jsonl").read_bytes()
    (folder / "trace.jsonl").write_bytes(trace[: len(trace) // 2])
    os.utime(folder / older, ns=(0, 0))
    assert "the trace ends before the run did" in topologies.report(folder, tmp_path / "p.html").read_text()
    assert (topologies.load(folder).summary.row, (folder / "summary.csv").read_bytes()) == (row, saved)
    export_timeline(folder)
    assert "[timeline-truncated]" in caplog.text
