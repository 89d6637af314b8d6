"""The report opens with the right chart, shades every fault, and has axes and names that can be read."""

import re
from html import unescape

import pytest

from tests.topologies.made_up_runs import arrived, broke, made, manifest, write_run
from tests.topologies.reporting.pages import headline_row, page
from topologies.manifest import DeviceInfo
from topologies.metrics import summarize
from topologies.reporting.charts import time_charts
from topologies.reporting.charts.palette import Palette
from underlay.faults import Crash, Restart

ON_TIME = [record for n in range(10, 90) for record in (made(n, f"cam1:{n}"), arrived(n + 0.2, f"cam1:{n}"))]
WITH_STORE = manifest(storage="paxos", devices=(*manifest().devices, DeviceInfo("store1", "storage", "")))


def down(device, start_s, end_s):
    return [broke(start_s, Crash(device)), broke(end_s, Restart(device))]


def texts(drawing):
    return [unescape(text) for text in re.findall(r">([^<]*)</text>", drawing)]


def shaded_s(drawing):
    """The shaded periods, read off the drawing by its own ticks."""
    ticks = re.findall(r'text-anchor: middle[^>]* x="([\d.]+)"[^>]*>([\d.]+) s<', drawing)
    (x0, t0), *_, (x1, t1) = [map(float, tick) for tick in ticks]
    spans = []
    for path, style in re.findall(r'<path d="([^"]+)"[^>]*style="([^"]+)"', drawing):
        for box in path.split("z")[:-1] if "fill: var(--alert)" in style else ():
            times = [t0 + (float(x) - x0) * (t1 - t0) / (x1 - x0) for x in re.findall(r"[ML] (\S+)", box)]
            spans.append((round(min(times)), round(max(times))))
    return sorted(spans)


@pytest.mark.parametrize(
    ("records", "run", "title"),
    [
        (ON_TIME, manifest(), "Latency distribution"),
        ([*ON_TIME, *down("hub", 40, 50)], manifest(), "Mean age at the sink"),
        ([*ON_TIME, made(45, "cam2:0"), *down("hub", 40, 50)], manifest(), "On-time delivery"),
        ([*ON_TIME, *down("store1", 40, 50)], WITH_STORE, "Write latency under faults"),
        (down("hub", 40, 50), manifest(), "Load"),
    ],
)
def test_the_page_opens_with_the_network_and_the_chart_that_fits(tmp_path, records, run, title):
    text = page([write_run(tmp_path / "run", records, run)], tmp_path / "report.html")
    time_lines = ["The Paxos store over time"] if run is WITH_STORE else []
    captions = re.findall(r"<figcaption><b>(.*?)</b>", text.partition("</header>")[0])
    assert captions == [*time_lines, "The network", title]
    assert text.count(f"<b>{title}</b>") == 1
    assert ("<h2>Latency and cost" in text) == (title != "Load")


def test_faults_in_storage_in_one_run_only_and_outside_the_counted_time_are_shaded(tmp_path):
    shared = [*ON_TIME, *down("cam2", 2, 6), *down("store1", 20, 30), *down("hub", 93, 97)]
    runs = [
        summarize(write_run(tmp_path / str(n), records, WITH_STORE))
        for n, records in enumerate([shared, shared + down("hub", 50, 60)])
    ]
    assert time_charts.fault_shares(runs) == [(2, 6, 1), (20, 30, 1), (50, 60, 0.5), (93, 97, 1)]
    for draw in (time_charts.age, time_charts.delivery, time_charts.write_waits):
        drawing = draw(runs, Palette(["star"]))["wide"]
        assert shaded_s(drawing) == [(2, 6), (20, 30), (50, 60), (93, 97)]
        assert {"cam2 down", "store1 down", "hub down"} <= set(texts(drawing))
    assert "∞" in texts(drawing), "nothing was ever stored"


def test_kinds_of_storage_without_a_fault_open_with_their_write_latency(tmp_path):
    runs = [manifest(architecture=kind, storage=kind) for kind in ("paxos", "sharded")]
    text = page([write_run(tmp_path / run.storage, ON_TIME, run) for run in runs], tmp_path / "report.html")
    assert "<b>Write latency</b>" in text.partition("</header>")[0]
    assert headline_row(text)[0] == "storage: available", "nothing was ever stored"


def test_a_short_run_repeats_no_tick(tmp_path):
    records = [made(2.5, "cam1:0"), arrived(2.5004, "cam1:0")]
    run = summarize(write_run(tmp_path, records, manifest(duration_s=5, warmup_s=2, stop_s=4, deadline_s=1)))
    drawings = time_charts.delivery([run], Palette(["star"]))
    ticks = [text for text in texts(drawings["narrow"]) if text.endswith(" s")]
    assert ticks == ["2 s", "2.5 s", "3 s", "3.5 s", "4 s"]
    assert len(set(texts(drawings["wide"]))) == len(texts(drawings["wide"]))


def test_any_name_stays_text_and_a_long_one_leaves_room_for_the_chart(tmp_path):
    names = ["$x_$ <i>&", ' id="a" url(#b', "#c00000", "a-very-long-name-" * 8]
    folders = [
        write_run(tmp_path / str(n), ON_TIME, manifest(architecture=name)) for n, name in enumerate(names)
    ]
    text = page(folders, tmp_path / "report.html")
    assert "<i>&" not in text
    age = text.partition("<b>Mean age at the sink</b>")[2].partition("</svg>")[0]
    assert set(names[:3]) <= set(texts(age))
    assert names[3] in age.partition("<svg")[0], "the legend has the whole name"
