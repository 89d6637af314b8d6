"""A sweep's headline and charts, from rows whose right answer is known."""

from itertools import product
from math import nan

import pytest

import topologies
from tests.topologies.reporting.headlines import answer
from tests.topologies.reporting.rows import repeated, run
from topologies.ranking.contenders import contenders_of
from topologies.reporting.answer import sentences
from topologies.reporting.key_figures import entries
from topologies.reporting.sweep import Sweep, chosen_figure
from underlay.errors import InputError


def swept(values, **shares):
    """One run for each architecture and value. A share of None stands for an INVALID run."""
    return [
        run(name, share or 0.0, settings={"x": value}, validity="invalid" if share is None else "valid")
        for name, its_shares in shares.items()
        for value, share in zip(values, its_shares, strict=True)
    ]


def drawn(rows, figure=None):
    sweep = Sweep(rows, figure)
    return {panel.title: panel.draw(sweep.palette) for panel in sweep.main_panels()}


@pytest.mark.parametrize(
    ("rows", "expected"),
    [
        (
            swept([3, 1, 2], a=[0.2, 1, 1], b=[0.9, 1, 1], c=[0.6, 1, 1]),
            "As the x goes from 1 to 3, the on-time rate falls from 100 % to 20 % in a, from 100 % to "
            "90 % in b and from 100 % to 60 % in c. With x 3, b wins.",
        ),
        (
            swept([1, 2], a=[1, 0.6], b=[1, 0.6], c=[1, 1]),
            "falls from 100 % to 60 % in a and b and stays at 100 % in c. With x 2, c wins.",
        ),
        (swept(range(5), a=[1, 1, 0.6, 1, 1], b=[0.8] * 5), "to 100 % (60 % at 2) in a"),
        (swept(range(5), a=[1] * 5, b=[0.8] * 5), "A wins at every tried setting."),
        (swept(range(3), a=[1, 0.6, 0.6], b=[0.8] * 3), "With x 2, b wins."),
        (swept([2, 1], a=[0.6, 1]), "from 1 to 2, the on-time rate falls from 100 % to 60 %."),
        (
            swept(["wifi", "lora"], a=[1, 0.3], b=[0.8, 0.1]),
            "is 30 % to 100 % in a and 10 % to 80 % in b. With lora, none does well",
        ),
        ([run(name, 1, settings={"architectures": name}) for name in "ab"], "tie: 100 % on time"),
        (swept([1, 2], a=[1, None], b=[0.8, None]), "With x 1, a wins"),
        (swept([1, 2], a=[1, None], b=[0.8, 0.8]), "With x 2, valid runs are missing"),
        (swept([1, 2], a=[1, 1], b=[0.8, 0.8])[:-1], "With x 1, a wins."),
    ],
)
def test_the_answer_claims_only_what_was_tried(rows, expected):
    assert expected in " ".join(answer(rows))


def with_durations(rows, *durations_s):
    return [
        row._replace(row=row.row | {"job_duration_s": s}) for row, s in zip(rows, durations_s, strict=True)
    ]


@pytest.mark.parametrize(
    ("rows", "expected"),
    [
        (
            with_durations(swept([1, 2], a=[1, 1]), 4, 2),
            "As x goes from 1 to 2, job_duration_s goes from 4 s to 2 s.",
        ),
        (
            with_durations(swept([1, 2, 3], a=[1, 1, 1]), 4, None, 2),
            "As x goes from 1 to 3, job_duration_s goes from 4 s to 2 s, and has no value for (x 2).",
        ),
        (
            with_durations(swept([1, 2], a=[1, 1], b=[1, 1]), 4, 2, 9, 3),
            "Among 4 settings, job_duration_s ranges from 2 s (a with x 2) to 9 s (b with x 1).",
        ),
    ],
)
def test_the_answer_opens_with_the_chosen_figure(rows, expected):
    opening, *details = answer(rows)
    assert sentences.answer(rows, "job_duration_s") == [f"{expected} {opening}", *details]


@pytest.mark.parametrize("last", [0.2, None])
def test_bad_news_comes_before_the_chosen_figure(last):
    rows = with_durations(swept([1, 2], a=[1, last]), 4, 2)
    assert sentences.answer(rows, "job_duration_s")[0].startswith(f"{answer(rows)[0]} As x goes")


def test_swept_faults_have_short_labels_that_differ():
    faults = [[], [{"kind": "crash", "at_s": 5}], [{"kind": "crash", "for_s": 5}, {"kind": "pause"}]]
    names = [each.name for each in contenders_of([run("a", 1, settings={"fault": one}) for one in faults])]
    assert names == ["fault=[]", "crash at_s=5", "crash for_s=5 + pause"]


def test_a_curve_has_the_means_and_a_gap_at_invalid_runs():
    rows = swept([4, 1, 2], a=[0.6, 1, None])
    rows += [row._replace(seed=2) for row in swept([4, 1, 2], a=[0.8, None, None])]
    (line,) = drawn(rows)["On-time rate"]._lines
    assert list(line.get_xdata()) == [1, 2, 4]
    assert list(line.get_ydata()) == pytest.approx([1, nan, 0.7], nan_ok=True)


def test_categories_are_not_joined_and_kill_shows_the_most_victims():
    rows = [row._replace(killed=()) for row in swept("pq", a=[1, 1])]
    rows += [row._replace(killed=("hub",)) for row in swept("pq", a=[0.6, 0.7])]
    canvas = drawn(rows)["On-time rate among survivors, 1 machine down"]
    assert not canvas._lines
    assert [dot.get_ydata()[0] for dot in canvas._dots] == [0.6, 0.7]


def test_three_keys_give_a_map_for_each_value_of_the_third():
    rows = []
    for x, y, z in product((0, 1), repeat=3):
        settings = {"x": x, "y": y, "z": z}
        size = 100.0 if (x, y, z) == (1, 0, 1) else 1000.0
        rows += repeated(
            run("a", 1, settings=settings, bytes_per_delivered=size), run("b", 1, settings=settings)
        )
    wins = {
        title: [
            tuple(map(round, text.get_position())) for text in canvas.axes.texts if "wins" in text.get_text()
        ]
        for title, canvas in drawn(rows).items()
    }
    assert wins == {"Winner by on-time rate, z 0": [], "Winner by on-time rate, z 1": [(1, 0)]}
    assert "x, y and z, the traffic is 100 B to 1" in answer(rows)[0]


@pytest.mark.parametrize(
    ("values", "scale"),
    [
        ([20, 100, 1000], "log"),
        ([1, 2, 4, 8, 16], "log"),
        ([0, 1, 10, 100], "symlog"),
        ([1, 50, 100], "linear"),
        ([3, 5, 9], "linear"),
    ],
)
def test_an_axis_has_words_a_unit_and_the_scale_of_its_values(values, scale):
    rows = [run("a", 1, settings={"random_fault.0.mtbf_s": value}) for value in values]
    axes = drawn(rows)["On-time rate"].axes
    assert axes.get_xscale() == scale
    assert axes.get_xlabel() == ("MTBF (s)" if scale == "linear" else "MTBF (s), log scale")


def test_the_load_on_a_source_is_charted_by_default():
    rows = [run("a", 1, settings={"viewer.count": n}, source_load_kbps=8.0 * n) for n in (1, 4)]
    (line,) = drawn(rows)["Load on a source"]._lines
    assert list(line.get_ydata()) == [8, 32]


def test_invalid_runs_alone_give_no_chart():
    assert drawn(swept([1, 2], a=[None, None])) == {}


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"plot": "a.svg", "figure": "late", "settings": {}}, "needs a sweep"),
        ({"plot": "a.gif"}, "unknown image format"),
        ({"plot": "absent/a.svg"}, "no such folder"),
        ({"figure": "latency_p50_s_of_foto"}, "there is no kind of data 'foto'"),
        ({"figure": "verdict"}, "there is no figure"),
    ],
)
def test_bad_chart_options_are_refused_before_any_run(options, message, tmp_path):
    with pytest.raises(InputError, match=message):
        topologies.compare(
            fabric="simulation", out=tmp_path / "out", **{"settings": {"seed": [1, 2]}} | options
        )
    assert not list(tmp_path.iterdir())


@pytest.mark.experiment
def test_one_call_gives_one_report_and_the_chosen_chart(tmp_path):
    spec = {"duration_s": 14, "deadline_s": 2, "network": {"shape": "line", "birdhouses": 2, "relays": 0}}
    comparison = topologies.compare(
        spec, architectures=["star", "gossip"], fabric="simulation", workers=1, out=tmp_path / "out",
        settings={"links.radio.loss_ratio": [0, 0.05]}, figure="age_mean_s", plot=tmp_path / "out/age.pdf",
    )  # fmt: skip
    page = (comparison.folder / "report.html").read_text(encoding="utf-8")
    assert page.partition('id="playback"')[0].count("<svg") == 1
    assert 'href="report%2Closs_ratio%3D0.05.html"' in page
    assert (comparison.folder / "age.pdf").read_bytes().startswith(b"%PDF")
    assert "Only the marked values were tried" in comparison._repr_html_()

    saved = topologies.load(comparison.folder)
    for figure, is_same in (("age_mean_s", True), ("scheduled_ratio", False)):
        saved.plot(tmp_path / "again.pdf", figure)
        assert ((tmp_path / "again.pdf").read_bytes() == (saved.folder / "age.pdf").read_bytes()) == is_same
    assert saved.answer[0].startswith("As the radio loss ratio goes from 0 to 0.05")

    from matplotlib import pyplot

    editable = saved.plot(figure="age_mean_s")
    assert [line.get_label() for line in editable.axes[0].get_legend_handles_labels()[0]] == [
        "star",
        "gossip",
    ]
    for suffix in ("pdf", "svg", "png"):
        editable.savefig(tmp_path / f"edited.{suffix}")
    pyplot.close(editable)
    assert b"/FontFile2" in (tmp_path / "edited.pdf").read_bytes()
    assert ">gossip</text>" in (tmp_path / "edited.svg").read_text(encoding="utf-8")
    assert pyplot.imread(tmp_path / "edited.png").shape[1] == 3.25 * 300


def grid(share):
    """Equal rates everywhere. A has five times the traffic of B at one point."""
    return [
        run(name, share, settings={"x": x, "y": y}, bytes_per_delivered=100 + extra * x * y)
        for name, extra in (("a", 400), ("b", 0))
        for x, y in product((0, 1), repeat=2)
    ]


def test_a_tie_names_a_large_cost_at_one_point():
    assert "the traffic is 100 B to 500 B in a and 100 B in b" in answer(grid(1))[0]


def test_a_verdict_after_the_trend_of_traffic_names_the_figure_that_it_ranks_by():
    assert answer(grid(1))[0].endswith("A and b tie on the on-time rate at every tried setting.")


def test_a_tie_that_an_overload_breaks_is_no_win_on_the_rate():
    rows = [row for row in grid(1) if row.name == "a"]
    for x, y in product((0, 1), repeat=2):
        figures = {"bytes_per_delivered": 100, "overload": "a link was saturated"}
        rows.append(run("b", 1, settings={"x": x, "y": y}, **figures))
    assert "A wins at every tried setting." in " ".join(answer(rows))


def test_leaders_are_not_said_to_lead_on_a_cost_that_did_not_separate_them():
    """B has the most traffic, by an uncertain margin. C lost on the rate."""
    rows = []
    for x, (seed, b_bytes) in product((0, 1), enumerate((300.0, 9000.0), 1)):
        for name, share, size in (("a", 1, 200.0), ("b", 1, b_bytes), ("c", 1 - x / 2, 100.0)):
            rows.append(run(name, share, settings={"x": x}, bytes_per_delivered=size)._replace(seed=seed))
    assert answer(rows)[0].endswith("With x 1, a and b lead.")


@pytest.mark.parametrize(
    ("values_s", "labels"),
    [
        ([50_000, 90_000], ["0", "6 h", "12 h", "18 h", "24 h", "30 h"]),
        ([1.5, 900], ["1 s", "10 s", "1 min", "10 min"]),
    ],
)
def test_long_times_have_round_ticks(values_s, labels):
    rows = [run("a", 1, settings={"x": x}, latency_p50_s=value) for x, value in enumerate(values_s)]
    (canvas,) = drawn(rows, "latency_p50_s").values()
    assert [label.get_text() for label in canvas.axes.get_yticklabels()] == labels


def test_a_value_that_is_also_an_architecture_keeps_its_key():
    rows = [
        run(name, 1, settings={"network.shape": shape})
        for name in ("star", "b")
        for shape in ("star", "line")
    ]
    assert [each.name for each in contenders_of(rows)][:2] == ["star/shape=star", "star/line"]


def test_the_panels_of_a_figure_share_their_scale():
    left, right = drawn(grid(1), "bytes_per_delivered").values()
    assert left.axes.get_ylim() == right.axes.get_ylim()


def test_there_is_no_map_if_the_headline_ranks_nobody():
    assert not list(Sweep(grid(0.2)).maps())


def test_the_chosen_figure_is_the_last_to_leave_the_table():
    rows = entries(contenders_of(grid(1)), [], chosen_figure("latency_p50_s"))
    assert min(rows, key=lambda row: row.priority).key == "latency_p50_s"
