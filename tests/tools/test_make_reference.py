"""The generated reference is current and complete, and its Markdown says what the docstrings say."""

import re

import msgspec
import pytest
from markdown_it import MarkdownIt

import birdhouse
from tools.make_reference import files, markdown, spec
from tools.make_reference.source import ROOT, NoMeaning
from topologies.spec.schema import schema
from underlay.tracing.trace import Event


@pytest.fixture(scope="module")
def generated():
    """Raises NoMeaning for a key, command, figure, event or public name without a docstring."""
    return files()


def test_all_files_are_current(generated):
    stale = [name for name, text in generated.items() if (ROOT / name).read_text(encoding="utf-8") != text]
    assert stale == [], "run `python -m tools.make_reference`"


def test_every_public_name_and_event_has_a_heading(generated):
    names = re.findall(r"^### \w+ `(\w+)", generated["docs/reference/python.md"], re.MULTILINE)
    assert set(names) == set(birdhouse.__all__)
    events = re.findall(r"^### `(.*)`", generated["docs/reference/events.md"], re.MULTILINE)
    ours = (
        event_type
        for event_type in Event.__subclasses__()
        if re.match("underlay|edge|kv|gateway|topologies", event_type.__module__)
    )
    assert sorted(events) == sorted(event_type.__struct_config__.tag for event_type in ours)


def test_no_two_headings_of_a_page_share_an_anchor(generated):
    for text in generated.values():
        anchors = [markdown.link("", heading) for heading in re.findall(r"^#+ (.*)", text, re.MULTILINE)]
        assert len(anchors) == len(set(anchors))


@pytest.mark.parametrize(
    "row",
    [
        "| `duration_s` | number (> 0, ≤ 1e8) or duration | `120.0` | s |",
        "| `fault.N.when.nth` | integer (≥ 1) | | |",
        "| `gateway.route.N.continue` | boolean | `false` | |",
        "| `links.radio.delay_ms` | number or duration | | ms |",
        "| `traffic.N.rate_kbps` | number (≥ 0.001, ≤ 1e9) | | kbit/s |",
        "| `traffic.N.source` | text | required | |",
        "| `variant.NAME.options` | table | | |",
    ],
)
def test_a_key_has_its_dotted_name_type_default_and_unit(generated, row):
    assert row in generated["docs/reference/spec.md"]


def test_a_key_without_a_meaning_is_refused(monkeypatch):
    changed = msgspec.json.decode(msgspec.json.encode(schema()))
    del changed["$defs"]["Site"]["properties"]["name"]["description"]
    monkeypatch.setattr(spec, "schema", lambda: changed)
    with pytest.raises(NoMeaning, match=r"site\.N\.name"):
        list(spec.page())


@pytest.mark.parametrize(
    ("docstring", "html"),
    [
        ("2**a * b * _c_", "2**a * b * _c_"),
        ("runs/<name> [a](b)", "runs/&lt;name&gt; [a](b)"),
        ("a|b `c|<d>*e*` `<f>`", "a|b <code>c|&lt;d&gt;*e*</code> <code>&lt;f&gt;</code>"),
        ("[`why`](failures/why.md#limits)", '<a href="../failures/why.md#limits"><code>why</code></a>'),
        ("See docs/data/jobs.md.", 'See <a href="../data/jobs.md">data/jobs.md</a>.'),
    ],
)
def test_a_docstring_stays_text_in_a_table(docstring, html):
    table = markdown.table(["Meaning"], [[markdown.text(docstring)]])
    assert f"<td>{html}</td>" in MarkdownIt().enable("table").render(table)
