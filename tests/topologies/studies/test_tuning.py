"""`compare --tune` changes only open options, keeps what helps, and prints settings that repeat its runs."""

import json
import shlex

import pytest
import tomli_w

import birdhouse
from tests.launcher import invoke
from topologies.bundled import examples_folder
from topologies.ranking.contenders import Criterion, RunRow
from topologies.running.runner import quiet
from topologies.spec_source import source_of
from topologies.studies.case_trials import simulate_case
from topologies.studies.tuning.candidates import Planner, candidates
from topologies.studies.tuning.choosing import Choice, choose
from topologies.studies.tuning.configurations import CONFIGURATIONS, CONFIGURATIONS_MAX, Configuration
from topologies.studies.tuning.judging import improvement
from topologies.studies.tuning.wording import headline

YARD = {
    "duration_s": 16,
    "warmup_s": 2,
    "deadline_s": 4,
    "route_convergence_s": 1,
    "architectures": ["star", "gossip"],
    "network": {"shape": "grid", "birdhouses": 2, "relays": 1, "sink_at": ["hub", "relay1"]},
    "links": {"radio": {"profile": "wifi-good"}},
    "sensor": [{"kind": "temperature", "period_s": 1}],
    "fault": [{"kind": "crash", "device": "hub", "at_s": 3, "for_s": 10}],
}
WATCHED = YARD | {"viewer": [{"devices": "relay1"}]}
HINT = "Other settings may change this ranking."


def runs(*rates, name="star", traffic=100, **figures):
    row = {"scheduled": 1000, "air_bytes_per_delivered": traffic, **figures}
    return [RunRow(name, {}, seed, 1.0, row | {"scheduled_ratio": rate}) for seed, rate in enumerate(rates)]


def planner_of(spec, name, settings=None):
    return Planner(source_of(spec, name), settings or {}, seed=1, seeds=1)


def to_try(planner):
    return candidates(planner, planner.cases({})[0].experiment)


def when_awake(name):
    """The configurations that do not need a sleeper."""
    return [
        change for change in CONFIGURATIONS[name] if not change.options.keys() & {"tls", "keep_connection"}
    ]


@pytest.mark.parametrize(
    ("profile", "radio", "period_s", "keeps", "resumes"),
    [
        ("lte", {}, 900, True, True),
        ("lte", {"modem": "off"}, 900, False, True),
        ("wifi-good", {}, 900, False, True),
        ("nb-iot", {}, 4 * 3600, True, False),
        ("nb-iot", {}, 48 * 3600, False, False),
    ],
)
def test_an_encrypted_sleeper_tries_to_save_the_handshakes_that_it_can(
    profile, radio, period_s, keeps, resumes
):
    spec = {
        "tls": True,
        "network": {"shape": "star", "birdhouses": 1},
        "links": {"radio": {"profile": profile}},
        "sensor": [{"kind": "temperature", "period_s": period_s}],
        "device": [{"devices": "cam1", "sleep": True, "radio": radio}],
    }
    tried = [change.options for change in to_try(planner_of(spec, "star"))]
    assert ({"star.keep_connection": True} in tried, {"tls": "resumed"} in tried) == (keeps, resumes)


def compare(folder, spec, arguments, out):
    (folder / "spec.toml").write_text(tomli_w.dumps(spec))
    command = ["compare", str(folder / "spec.toml"), "--workers", "1", "--no-report"]
    result = invoke([*command, "--out", str(folder / out), *shlex.split(arguments)])
    assert result.exit_code == 0, result.output
    return result.stdout


def traces(comparison, prefix=""):
    folders = [run.folder for run in comparison.runs if run.folder.name.startswith(prefix)]
    assert folders
    return {folder.name: (folder / "trace.jsonl").read_bytes() for folder in folders}


@pytest.fixture
def only_placement(monkeypatch):
    monkeypatch.setitem(CONFIGURATIONS, "star", CONFIGURATIONS["star"][:1])


@pytest.mark.parametrize(
    ("before", "after", "kept"),
    [
        pytest.param(runs(0.9, 0.9), runs(0.905, 0.905), False, id="the default wins a tie"),
        pytest.param(runs(0.6, 0.9), runs(1, 1, traffic=900), True, id="the rate comes before the cost"),
        pytest.param(runs(1, 1), runs(0.9, 1, traffic=10), False, id="a saving may not lower the rate"),
        pytest.param(runs(0.7, 0.9), runs(0.9, 0.8), False, id="the seeds disagree"),
        pytest.param(runs(1, 1), runs(1, 1, traffic=70), True, id="a clear saving"),
        pytest.param(runs(1, 1), runs(1, 1, traffic=85), False, id="a saving within noise"),
        pytest.param(runs(0.8, 0.8), runs(1, 1, verdict="broken"), False, id="a violated guarantee"),
        pytest.param(runs(0.8, 0.8, overload="air"), runs(0, 0), False, id="silence cures no overload"),
        pytest.param(
            runs(1, 1, viewer_fresh_ratio=0.5), runs(1, 1, viewer_fresh_ratio=0.9), True, id="viewers count"
        ),
    ],
)
def test_a_change_is_kept_only_if_it_is_better(before, after, kept):
    assert bool(improvement(before, after)) == kept


def test_a_cured_overload_has_a_figure():
    before, after = runs(1, 1, overload="air"), runs(1, 1)
    reason = improvement(before, after)
    assert reason.noun == "overloaded (runs)"
    assert [reason.value(rows[0].row) for rows in (before, after)] == [1, 0]


@pytest.mark.parametrize(
    ("rates", "text"),
    [
        ((1, 1, 1), "Tuned, both deliver 100 % on time; gossip sends 2.0 times as much as star."),
        ((0.6, 0.6, 0.6), "Tuned, star delivers 100 % on time, gossip 60 %."),
        (
            (1, 1, 0.7),
            "Tuned, star delivers 100 % on time, gossip 90 %; more --seeds are needed to name a winner.",
        ),
    ],
)
def test_the_headline_is_one_sentence(rates, text):
    assert headline([*runs(1, 1, 1), *runs(*rates, name="gossip", traffic=200)]) == text


def test_the_headline_names_poorly_served_viewers_and_a_futile_search():
    rows = [*runs(1, 1, 1, viewer_fresh_ratio=0.6), *runs(1, 1, 1, name="gossip", viewer_fresh_ratio=1)]
    assert headline(rows, helped=False) == (
        "Tuning found no gain: both deliver 100 % on time; "
        "viewers get 100 % fresh answers, but only 60 % with star."
    )


def test_the_headline_credits_no_advantage_to_a_poor_but_uncertain_mean():
    erratic = runs(1, 1, 1, name="gossip", latency_p50_s=1)
    erratic[0].row["latency_p50_s"] = 30
    steady = [*runs(1, 1, 1, latency_p50_s=1), *runs(1, 1, 1, name="caching", latency_p50_s=3)]
    assert "; star had median latency" in headline([*steady, *erratic])


@pytest.mark.parametrize("deadline_s", [0.5, 200_000])
@pytest.mark.parametrize("name", CONFIGURATIONS)
def test_every_configuration_is_valid_and_changes_an_option(name, deadline_s):
    sensor = [{"kind": "photograph", "period_s": deadline_s}]
    planner = planner_of(
        YARD
        | {
            "viewer": [{"devices": "relay1", "rate_per_s": 1 / deadline_s}],
            "deadline_s": deadline_s,
            "duration_s": 40 * deadline_s,
            "sensor": sensor,
        },
        name,
    )
    assert len(to_try(planner)) == len(when_awake(name)) <= CONFIGURATIONS_MAX
    default = getattr(planner.source.read(), name)
    for configuration in to_try(planner):
        assert getattr(planner.source.read(configuration.options.items()), name) != default


@pytest.mark.parametrize(
    ("spec", "name", "settings", "fixed"),
    [
        pytest.param(WATCHED | {"star": {"qos": 1}}, "star", {}, {"qos"}, id="the file sets the default"),
        pytest.param(WATCHED, "star", {"star.qos": 1}, {"qos"}, id="a setting"),
        pytest.param(WATCHED, "star", {"star": {"backoff_s": 1}}, {"backoff_s"}, id="a supporting option"),
        pytest.param(
            WATCHED, "star-durable", {}, {"durable_queue", "durable_broker"}, id="a built-in variant"
        ),
        pytest.param(
            WATCHED | {"variant": {"mine": {"of": "star", "options": {"qos": 2}}}, "star": {"broker": "hub"}},
            "mine",
            {},
            {"qos", "broker"},
            id="a variant and its table",
        ),
        pytest.param(
            source_of(WATCHED).read([("star.qos", 2)]), "star", {}, {"qos"}, id="a Spec has all keys"
        ),
    ],
)
def test_the_users_options_are_not_changed(spec, name, settings, fixed):
    tried = {
        key.split(".")[-1] for change in to_try(planner_of(spec, name, settings)) for key in change.options
    }
    assert {key for change in when_awake("star") for key in change.options} - tried == fixed


@pytest.mark.parametrize(
    "arguments",
    [
        {"robust": True},
        {"fabric": "mininet"},
        {"kill": 1, "targeted": True},
        {"settings": {"deadline_s": [3, 4]}},
    ],
)
def test_conflicting_arguments_are_refused_before_any_run(tmp_path, arguments):
    with pytest.raises(birdhouse.InputError, match="cannot be combined"):
        birdhouse.compare(YARD, tune=True, out=tmp_path / "out", **arguments)
    assert not list(tmp_path.iterdir())


@pytest.mark.experiment
def test_the_printed_arguments_repeat_the_tuned_runs(tmp_path):
    text = compare(tmp_path, YARD, "--tune --seed 7", "first")
    comparison = birdhouse.load(tmp_path / "first")
    star, _ = comparison.tuning.architectures
    assert text.startswith("Tuned, ")
    assert star.settings["star.broker"] == "sink"
    assert star.confirmed
    assert "star (6 changes tried): " in text
    assert (comparison.tuning.seeds, comparison.tuning.choosing_seeds) == ((7, 8, 9), (10, 11))

    (arguments,) = (line for line in text.splitlines() if "--set" in line)
    compare(tmp_path, YARD, f"--seed 7 {arguments}", "again")
    assert traces(birdhouse.load(tmp_path / "again")) == traces(comparison.tuned) != traces(comparison)

    page = birdhouse.report(comparison, tmp_path / "report.html").read_text()
    assert ">Tuned, " in page
    assert star.description in page
    assert f"birdhouse report {comparison.tuned.folder}<" in page
    assert star.description in comparison._view().notes


@pytest.mark.experiment
@pytest.mark.usefixtures("only_placement")
def test_variants_that_share_a_table_are_repeated_separately(tmp_path):
    # Only the first variant has a reason to move its broker, because the second loses its connection anyway.
    spec = YARD | {"architectures": ["star", "mute"]}
    spec["variant"] = {"mute": {"of": "star", "options": {"connect_timeout_s": 1e-6}}}
    document = json.loads(compare(tmp_path, spec, "--tune --seeds 2 --json", "first"))
    assert document["tuning"]["arguments"] is None
    comparison = birdhouse.load(tmp_path / "first")
    ((_, arguments),) = comparison.tuning.repeats()
    compare(tmp_path, spec, arguments, "again")
    assert traces(birdhouse.load(tmp_path / "again"), "star") == traces(comparison.tuned, "star")


@pytest.mark.experiment
@pytest.mark.usefixtures("only_placement")
def test_kill_has_the_same_victims_after_tuning(tmp_path):
    compare(tmp_path, YARD, "-a star --tune --kill 1 --seeds 2 --details", "out")
    comparison = birdhouse.load(tmp_path / "out")
    assert comparison.tuning.architectures[0].settings.keys() == {"star.broker"}
    assert comparison.tuned.cases == comparison.cases


@pytest.mark.experiment
@pytest.mark.usefixtures("only_placement")
@pytest.mark.parametrize("device", ["hub", "broker"])
def test_the_broker_cannot_escape_a_fault_of_its_service(device):
    fault = YARD["fault"][0] | {"kind": "stop-service", "service": "broker", "device": device}
    assert choose(planner_of(YARD | {"fault": [fault]}, "star"), quiet, 1)["star"].settings == {}


@pytest.mark.experiment
def test_a_users_protocol_is_tuned_and_may_fail_with_a_value(tmp_path):
    source = (examples_folder() / "flooding.py").read_text()
    source = source.replace("hops_max: int = 16", "works: bool = True\n    hops_max: int = 1")
    source = source.replace("self.seen: ", "assert self.options.works\n        self.seen: ")
    file = tmp_path / "mine.py"
    file.write_text(source)
    spec = YARD | {"fault": []}
    choice = choose(planner_of(spec, file), quiet, 1)["mine"]
    assert choice.settings == {"mine.hops_max": 4}
    (failure,) = choice.failures
    assert failure.change == "works = False"
    assert "AssertionError" in failure.problem
    assert choose(planner_of(spec, file, {"mine.hops_max": 1}), quiet, 1)["mine"].settings == {}


@pytest.mark.experiment
def test_only_a_clear_loser_brings_the_hint(tmp_path):
    assert "--tune" in compare(tmp_path, YARD, "--fabric simulation", "crash")
    assert "--tune" not in compare(tmp_path, YARD | {"fault": []}, "--fabric simulation", "healthy")
    assert HINT in birdhouse.report(tmp_path / "crash", tmp_path / "crash.html").read_text()
    assert HINT not in birdhouse.report(tmp_path / "healthy", tmp_path / "healthy.html").read_text()


@pytest.mark.parametrize(
    ("name", "label", "addition"),
    [
        ("star", "viewers stay subscribed", {"viewer": [{"devices": "sink"}]}),
        ("star", "queues on disk", {"fault": YARD["fault"]}),
        ("star", "queues on disk", {"random_fault": [{"devices": "birdhouses", "mtbf_s": 1e6}]}),
        ("caching", "logs on disk", {"device": [{"devices": "cam1", "battery_mah": 1}]}),
        ("caching", "logs on disk", {"device": [{"devices": "cam1", "sleep": True}]}),
        (
            "gossip",
            "pictures on demand",
            {"sensor": [{"kind": "photograph", "period_s": 5}], "viewer": [{"devices": "cam1"}]},
        ),
    ],
)
def test_a_configuration_is_tried_only_where_it_can_matter(name, label, addition):
    plain = YARD | {"network": {"shape": "star", "birdhouses": 2, "relays": 0}, "fault": []}
    assert label not in [change.label for change in to_try(planner_of(plain, name))]
    assert label in [change.label for change in to_try(planner_of(plain | addition, name))]


@pytest.mark.experiment
def test_the_tuned_star_survives_another_victim_and_is_printed_at_once():
    lines = []
    settings = choose(planner_of(WATCHED, "star"), lines.append, 1)["star"].settings
    assert """best so far for star: --set 'star.broker="sink"'""" in lines
    for victim in ("hub", "relay1"):
        (case,) = planner_of(WATCHED, "star").cases(settings | {"fault.0.device": victim})
        assert simulate_case(lambda _: None, case).summary.row["scheduled_ratio"] == 1


@pytest.mark.experiment
def test_the_report_names_a_refused_change_and_links_to_the_tuned_runs(tmp_path, monkeypatch):
    monkeypatch.setitem(CONFIGURATIONS, "star", (Configuration("QoS 7", {"qos": 7}),))
    monkeypatch.setitem(CONFIGURATIONS, "gossip", CONFIGURATIONS["gossip"][:1])
    birdhouse.compare(YARD, tune=True, seeds=2, workers=1, report=True, out=tmp_path / "out")
    page = (tmp_path / "out/report.html").read_text()
    assert "star (1 change tried): unchanged. Could not run with QoS 7: " in page
    assert "gossip (0 changes tried): unchanged.<" in page
    assert 'href="tuned/report.html"' in page
    assert HINT not in page + (tmp_path / "out/tuned/report.html").read_text()


@pytest.mark.experiment
@pytest.mark.usefixtures("only_placement")
@pytest.mark.parametrize("stage", ["choosing", "study"])
def test_the_table_has_the_figure_that_chose_or_confirmed_a_change(tmp_path, monkeypatch, stage):
    reason = Criterion("the reason", lambda row: 1, str)
    monkeypatch.setattr(f"topologies.studies.tuning.{stage}.improvement", lambda *_: reason)
    assert "\nthe reason " in compare(tmp_path, YARD, "-a star --tune --seeds 2", "out")


def test_a_partly_replaced_configuration_is_named_by_what_remains():
    wide = Configuration("a wide window", {"gossip.window_parts": 32})
    quick = Configuration("quick repairs", {"gossip.announce_interval_s": 1, "gossip.graft_timeout_s": 0.5})
    rare = Configuration("rare announcements", {"gossip.announce_interval_s": 10})
    choice = Choice((wide, quick)).adding(rare)
    labels = [kept.label for kept in choice.configurations]
    assert labels == ["a wide window", "graft_timeout_s = 0.5", "rare announcements"]
    assert choice.settings == wide.options | quick.options | rare.options
