"""No name from a spec decides where results are written, and every reader finds them."""

import re
import shutil
from urllib.parse import unquote

import pytest

import birdhouse
from tests.compat.interface import INPUTS
from tests.launcher import invoke
from topologies.captures import read_analysis
from topologies.running import fabrics
from topologies.running.comparison import _Runner
from topologies.spec.reader import parse_spec
from underlay.errors import InputError, RunFailed

LONG = "x" * 300
SPEC = {
    "duration_s": 12,
    "warmup_s": 2,
    "deadline_s": 3,
    "architectures": ["star"],
    "network": {"shape": "star", "birdhouses": 1, "relays": 0},
    "links": {"radio": {"profile": "wifi-good"}},
    "sensor": [{"kind": "temperature", "period_s": 1}],
}
FOLDERS = {
    "on the hub": "on the hub",
    "tuned": "tuned",
    "CoAP/UDP": "CoAP_UDP",
    "CoAP UDP": "CoAP UDP",
    "report.html": "report.html-2",
    "manifest.json": "manifest.json-2",
    "campaign.json": "campaign.json-2",
    "set-aside": "set-aside-2",
    "..": "__",
    "../escaped": "_._escaped",
    LONG: LONG[:240],
    LONG + "y": LONG[:240] + "-2",
    "Fast": "Fast",
    "fast": "fast-2",
}
"""The folder of each variant."""


@pytest.fixture
def out(tmp_path):
    """A folder for results. The test fails if anything appears beside or above it."""
    folder = tmp_path / "above" / "beside" / "out"
    folder.parent.mkdir(parents=True)
    yield folder
    assert list(folder.parent.iterdir()) == [folder]
    assert list((tmp_path / "above").iterdir()) == [folder.parent]


def with_variants(*names):
    return SPEC | {"architectures": list(names), "variant": {name: {"of": "star"} for name in names}}


def compare(spec, out, **options):
    return birdhouse.compare(spec, **({"fabric": "simulation", "out": out, "workers": 1} | options))


def folders_of(out):
    return {run.manifest.architecture: run.folder.name for run in birdhouse.load(out).runs}


def succeeds(*arguments):
    result = invoke(list(map(str, arguments)))
    assert result.exit_code == 0, result.output


@pytest.mark.experiment
def test_a_variant_may_have_any_name(out):
    compare(with_variants(*FOLDERS), out)
    assert folders_of(out) == FOLDERS
    assert [row["architecture"] for row in birdhouse.load(out).table()] == list(FOLDERS)
    assert "CoAP/UDP" in (out / "report.html").read_text(encoding="utf-8")
    succeeds("report", out)
    succeeds("why", out)
    succeeds("diff", out / "CoAP_UDP", out / "__")
    succeeds("replay", out / "CoAP_UDP")


@pytest.mark.experiment
def test_a_comparison_that_fails_keeps_the_finished_runs(tmp_path, monkeypatch):
    run = _Runner._run

    def fail_at_the_third(self, case, *arguments):
        if case.experiment.name == "third":
            (self.partial / "logs" / "logs").mkdir()  # as on Mininet
            raise RunFailed("the third run fails")
        return run(self, case, *arguments)

    monkeypatch.setattr(_Runner, "_run", fail_at_the_third)
    with pytest.raises(RunFailed, match="the third run fails"):
        compare(with_variants("a/b", "report.html", "logs", "third"), tmp_path / "out")
    assert folders_of(tmp_path / "out") == {"a/b": "a_b", "report.html": "report.html-2", "logs": "logs"}
    assert (tmp_path / "out.failed" / "error.log").is_file()


@pytest.mark.experiment
def test_each_swept_value_has_its_own_runs_and_page(out):
    names = ["a/b", "a_b", "A_B", LONG, LONG + "y"]
    spec = with_variants("one", "two") | {"channel": [{"name": "air", "members": ["cam1", "hub"]}]}
    comparison = compare(spec, out, settings={"channel.0.name": names})
    assert len({run.folder.name.casefold() for run in comparison.runs}) == 2 * len(names)
    assert (out / "one,name=a_b").is_dir()
    links = re.findall(r'href="(report%2C[^"]+)"', (out / "report.html").read_text(encoding="utf-8"))
    pages = {unquote(link) for link in links}
    assert pages == {page.name for page in out.glob("report,*.html")}
    assert len({page.casefold() for page in pages}) == len(names)


@pytest.mark.experiment
def test_tuning_keeps_its_own_folder(out):
    compare(with_variants("tuned", "a/b"), out, tune=True, seeds=2, report=False)
    assert {run.manifest.architecture for run in birdhouse.load(out / "tuned").runs} == {"tuned", "a/b"}


@pytest.mark.experiment
def test_a_robustness_study_takes_any_name(out):
    compare(with_variants("../../a", LONG), out, robust=True, report=False)
    assert (out / "robustness.json").is_file()


@pytest.mark.experiment
def test_a_protocol_with_a_long_name_is_repeated_from_its_copy(tmp_path, out):
    file = shutil.copy(INPUTS / "polled.py", tmp_path)
    spec = SPEC | {"architectures": [LONG], "protocol": {LONG: {"file": file}}}
    (run,) = compare(spec, out).runs
    (tmp_path / "polled.py").unlink()
    again = birdhouse.run(run.folder / "spec.toml", fabric="simulation", out=tmp_path / "again", report=False)
    assert again.summary.row == run.summary.row
    birdhouse.report([run, again], tmp_path / "both.html")


@pytest.mark.experiment
def test_a_campaign_keeps_a_copy_of_each_protocol(out):
    protocols = {name: {"file": str(INPUTS / "polled.py")} for name in ("Mine", "mine", LONG)}
    spec = with_variants("../a") | {"architectures": ["../a", *protocols], "protocol": protocols}
    birdhouse.campaign(spec, seeds=1, workers=1, out=out)
    assert {file.stem for file in out.glob("*.py")} == {"Mine", "mine-2", LONG[:240]}


@pytest.mark.experiment
def test_each_job_has_its_own_result_file(tmp_path, out):
    names = ("Typed", "typed", LONG[:250])
    jobs = []
    for number, name in enumerate(names):
        (tmp_path / str(number)).mkdir()
        jobs.append({"job": str(shutil.copy(INPUTS / "typed.py", tmp_path / str(number) / f"{name}.py"))})
    spec = SPEC | {"duration_s": 60, "storage": {"kind": "paxos", "hosts": 3}, "job": jobs}
    birdhouse.run(spec, fabric="simulation", out=out)
    assert {file.stem for file in out.glob("job-*.csv")} == {"job-Typed", "job-typed-2", f"job-{LONG}"[:240]}


@pytest.mark.emulation
@pytest.mark.patient
def test_channels_and_programs_on_mininet_may_have_any_name(out):
    programs = [
        {"name": name, "devices": "cam1", "argv": ["sh", "-c", "echo hello > {dir}/note; echo {dir}"]}
        | {"expected_to_end": True}
        for name in ("store", LONG)
    ]
    spec = SPEC | {"channel": [{"name": "../../air", "members": ["cam1", "hub"]}], "program": programs}
    birdhouse.run(spec | {"pcap": True}, "gossip", fabric="mininet", out=out, report=False)
    assert (out / "captures" / "_._.._air.pcapng").is_file()
    assert read_analysis(out).agrees
    assert "store-2" in (out / "logs" / "cam1-store.log").read_text()
    assert LONG[:240] in (out / "logs" / (f"cam1-{LONG}"[:240] + ".log")).read_text()


def with_destination(kind, key, path):
    return parse_spec(
        f'gateway.destination.saved = {{ type = "{kind}", {key} = "{path}" }}\n'
        'gateway.route = [{ to = "saved" }]\n'
        'storage.kind = "paxos"'
    )


@pytest.mark.parametrize("path", ["/var/alarms", "../alarms", "a/../../alarms"])
@pytest.mark.parametrize(("kind", "key"), [("lines", "file"), ("images", "folder"), ("columnar", "folder")])
def test_a_destination_cannot_write_outside_the_run(kind, key, path):
    spec = with_destination(kind, key, path)
    with pytest.raises(InputError, match="is outside the device's files/") as refusal:
        fabrics.require_enforceable(spec)
    assert refusal.value.key == f"gateway.destination.saved.{key}"
    assert fabrics.choose_fabric(spec, "simulation").fabric == "simulation"


@pytest.mark.parametrize("path", ["alarms.jsonl", "may/alarms.jsonl", "./may/../alarms..jsonl"])
def test_a_destination_may_have_subfolders(path):
    fabrics.require_enforceable(with_destination("lines", "file", path))
