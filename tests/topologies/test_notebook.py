"""Results show themselves through the method that Jupyter calls."""

import asyncio
import re
import sys
from base64 import b64decode
from html import unescape
from xml.etree import ElementTree

import pytest

import birdhouse
from gateway.mapreduce.output.results import Table
from topologies.formats import percent
from topologies.job_results import JobResult

pytestmark = pytest.mark.integration

SPEC = """
name = "small"
duration_s = 12
warmup_s = 2
deadline_s = 2
architectures = ["star", "gossip"]
network = { shape = "star", birdhouses = 2 }
sensor = [{ kind = "temperature", period_s = 1 }]
fault = [{ at_s = 4, kind = "crash", device = "hub", for_s = 4 }]
expect = { scheduled_ratio = 1 }
lifetime = { histories = 5, years = 1, states = 10 }
"""


def shown(result):
    """The table's rows and the whole text."""
    html = result._repr_html_()
    root = ElementTree.fromstring(html)
    assert "\n" not in repr(result)
    return [[cell.text or "" for cell in row] for row in root.iter("tr")], unescape(
        re.sub("<.*?>", " ", html)
    )


@pytest.fixture(scope="module")
def spec(tmp_path_factory):
    path = tmp_path_factory.mktemp("notebook") / "small.toml"
    path.write_text(SPEC)
    return path


@pytest.fixture(scope="module")
def comparison(spec):
    """Made inside a running event loop, as in a kernel."""

    async def cell():
        return birdhouse.compare(spec, fabric="simulation", out=spec.parent / "a&b", report=False, workers=2)

    return asyncio.run(cell())


def test_a_comparison_and_a_run_show_their_figures_and_what_was_not_met(comparison):
    shares = [percent(row["scheduled_ratio"]) for row in comparison.table()]
    rows, text = shown(comparison)
    assert rows[:2] == [["", "star", "gossip"], ["on-time rate", *shares]]
    assert "NOT MET in star" in text
    rows, text = shown(comparison.runs[0])
    assert rows[1] == ["on-time rate", shares[0]]
    assert f"Star delivered only {shares[0]}" in text


def test_a_comparison_shows_a_chart_that_needs_no_style_sheet(comparison):
    (image,) = ElementTree.fromstring(comparison._repr_html_()).iter("img")
    svg = b64decode(image.get("src").partition(",")[2]).decode()
    labels = [text.text for text in ElementTree.fromstring(svg).iter("{http://www.w3.org/2000/svg}text")]
    assert {"star", "gossip"} <= set(labels)
    assert set(re.findall(r"var\((.*?)\)", svg)) <= set(re.findall(r"(--[\w-]+):", svg))


def test_to_pandas_has_a_row_for_each_run(comparison, monkeypatch):
    frame = comparison.to_pandas().set_index("architecture")
    assert list(frame.index) == ["star", "gossip"]
    gossip = comparison.runs[1]
    assert frame.scheduled_ratio["gossip"] == gossip.summary.ledger.fates.ratio
    assert list(gossip.to_pandas().architecture) == ["gossip"]
    monkeypatch.setitem(sys.modules, "pandas", None)
    with pytest.raises(birdhouse.Unavailable, match=r"pip install .*pandas"):
        comparison.to_pandas()


def test_why_takes_a_run_or_its_folder(comparison):
    star = comparison.runs[0]
    assert "the hub was down" in birdhouse.why(star).answer
    assert "from cam1" in birdhouse.why(str(star.folder), "cam1").answer
    with pytest.raises(birdhouse.InputError, match="star, gossip"):
        birdhouse.why(comparison)


def test_check_why_and_diff_show_their_answers(spec, comparison):
    star, gossip = comparison.runs
    assert ["architectures", "star, gossip"] in shown(birdhouse.check(spec))[0]
    why = star.why()
    assert "the hub was down" in dict(shown(why)[0])["Reasons"]
    assert why.answer in repr(why)
    assert "architecture: star → gossip" in shown(birdhouse.diff(star.folder, gossip.folder))[1]
    assert "Figures that differ: 0 of" in shown(birdhouse.diff(star.folder, star.folder))[1]


@pytest.mark.slow
def test_studies_show_a_row_for_each_architecture(spec, tmp_path):
    campaign = birdhouse.campaign(spec, seeds=2, workers=1, out=tmp_path / "campaign")
    study = birdhouse.lifetime(spec, workers=1, out=tmp_path / "lifetime")
    for result in (campaign, study):
        assert [row[0] for row in shown(result)[0][1:]] == ["star", "gossip"]
    assert len(campaign.to_pandas()) == 4
    (campaign.folder / "runs.jsonl").write_text("")
    assert "Unfinished: 4 of 4 runs are missing." in shown(birdhouse.Campaign(campaign.folder))[1]


def test_a_long_result_is_cut_and_users_text_stays_text():
    table = Table(("<th>", "n"), tuple(("<script>$1 & $2", n) for n in range(1000)), 1)
    numbers = dict.fromkeys(JobResult.__struct_fields__[: JobResult.__struct_fields__.index("table")], 0)
    job = JobResult(**numbers | {"name": "<b>", "state": "done", "rows": 1000, "records": 5000}, table=table)
    rows, text = shown(job)
    assert rows == [["<th>", "n"], *(["<script>$1 & $2", str(n)] for n in range(40))]
    assert "More rows: 960." in text
    assert repr(job) == "<JobResult <b>: 1,000 rows from 5,000 records.>"


def test_a_folder_that_is_gone_says_so(tmp_path):
    assert "not a comparison folder" in shown(birdhouse.Comparison(tmp_path / "gone"))[1]
