"""A spec as a dict or a `Spec`, and a protocol as a class or from a package."""

import subprocess
import sys
import types
from pathlib import Path

import numpy as np
import pytest
import tomli_w

import birdhouse
from tests.topologies.protocols.line import FLOOD, SPEC, changed, line_of
from topologies.spec.tables.protocols import offered

pytestmark = pytest.mark.integration


def delivered(comparison):
    return [result.summary.ledger.fates.on_time for result in comparison.runs]


def test_a_file_a_dict_and_a_spec_give_the_same_run():
    Path("s.toml").write_text(tomli_w.dumps(SPEC))
    specs = ("s.toml", SPEC, birdhouse.load_spec("s.toml"))
    runs = [birdhouse.run(spec, "gossip", settings={"seed": np.int64(3)}, report=False) for spec in specs]
    assert len({(result.folder / "trace.jsonl").read_bytes() for result in runs}) == 1
    assert runs[0].manifest.seed == 3


def test_a_single_value_is_no_sweep():
    settings = {"links.radio.profile": "wifi-good", "deadline_s": 3, "seed": np.arange(2)}
    comparison = birdhouse.compare(
        SPEC, architectures="unconfirmed", settings=settings, report=False, workers=1
    )
    assert [case.settings for case in comparison.cases] == [{"seed": 0}, {"seed": 1}]
    assert comparison.runs[0].manifest.deadline_s == 3


def test_a_dict_is_checked_like_a_file():
    with pytest.raises(birdhouse.InputError, match=r"duration: unknown key .did you mean 'duration_s'"):
        birdhouse.check({"duration": 5})
    with pytest.raises(birdhouse.InputError, match=r"sensor\[0\].kind: a spec cannot hold a set"):
        birdhouse.check({"sensor": [{"kind": {1}}]})


@pytest.mark.slow
def test_a_class_in_a_script_without_a_main_guard_runs_on_workers():
    text = changed("self.options.hops_max", "self.options.hops_max - LESS - self.MORE")
    text += f"""
    MORE = 0

import birdhouse, time
began = time.time()
LESS = 10
LESS += 1
Flooding.MORE = 2
found = birdhouse.compare({SPEC!r}, architectures=[Flooding, "unconfirmed"], workers=2, report=False)
print([each.summary.ledger.fates.on_time for each in found.runs])
LESS = None
birdhouse.run({SPEC!r} | {{"architectures": [Flooding]}})
"""
    Path("script.py").write_text(text)
    done = subprocess.run([sys.executable, "script.py"], capture_output=True, text=True, check=False)
    assert done.stdout == "[20, 30]\n", done.stderr
    assert f"script.py:{line_of(text, '- LESS')}: TypeError" in done.stderr


def test_a_class_in_a_notebook_has_its_latest_cells(monkeypatch):
    cells = ["", FLOOD, "def broken(:", changed("int = 16", "int = 2")]
    notebook = types.ModuleType("notebook")
    monkeypatch.setitem(sys.modules, "notebook", notebook)
    vars(notebook).update(get_ipython=None, _ih=cells)
    exec(cells[-1], vars(notebook))
    assert delivered(birdhouse.compare(SPEC, architectures=notebook.Flooding, report=False)) == [10]


def test_a_class_inside_a_function_is_refused():
    class Local(birdhouse.Dissemination):
        pass

    with pytest.raises(birdhouse.InputError, match="define it at the top level"):
        birdhouse.run(SPEC, Local)


def test_a_protocol_replaces_the_built_in_star_lorawan():
    Path("star-lorawan.py").write_text(FLOOD)
    spec = SPEC | {"star-lorawan": {"hops_max": 3}}
    assert delivered(birdhouse.compare(spec, architectures="star-lorawan.py", report=False)) == [20]


@pytest.mark.parametrize("protocol", ["theirs", "star-lorawan"])
def test_a_package_offers_a_protocol(protocol, tmp_path, monkeypatch, request):
    entry_points = f"[birdhouse.protocols]\n{protocol} = offering.flood:Flooding\n"
    for name, text in {
        "offering/__init__.py": "LIMIT = 2",
        "offering/flood.py": changed(
            "from birdhouse", "from . import LIMIT\nfrom birdhouse", "= 16", "= LIMIT"
        ),
        "offering-1.dist-info/METADATA": "Name: offering\nVersion: 1\n",
        "offering-1.dist-info/entry_points.txt": entry_points,
    }.items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(text)
    monkeypatch.syspath_prepend(tmp_path)
    offered.cache_clear()
    request.addfinalizer(offered.cache_clear)
    assert delivered(birdhouse.compare(SPEC, architectures=protocol, report=False)) == [10]
    spec = SPEC | {"architectures": [protocol], protocol: {"hops_max": 3}}
    assert delivered(birdhouse.compare(spec, report=False)) == [20]


@pytest.mark.parametrize(
    "later",
    [
        "Child.on_start = lambda self, ctx: None",
        "WAIT = 4",
        FLOOD.replace("hops=0", "hops=7"),
    ],
    ids=["a replaced method", "a default's variable", "a base class"],
)
def test_a_class_that_its_cells_no_longer_give_is_refused(later, monkeypatch):
    cells = [FLOOD, "WAIT = 1", "class Child(Flooding):\n    def wait(self, s=WAIT): return s", later]
    notebook = types.ModuleType("notebook")
    monkeypatch.setitem(sys.modules, "notebook", notebook)
    vars(notebook).update(get_ipython=None, _ih=cells)
    for cell in cells:
        exec(cell, vars(notebook))
    with pytest.raises(birdhouse.InputError, match="define Child again"):
        birdhouse.check(SPEC, architectures=notebook.Child)


def test_a_settings_object_has_its_present_attributes(monkeypatch):
    cells = [
        "class Config: pass\nconfig = Config()\nconfig.more = {'a': [Config()]}\nconfig.hops = 2",
        changed("self.options.hops_max", "config.hops"),
    ]
    notebook = types.ModuleType("notebook")
    monkeypatch.setitem(sys.modules, "notebook", notebook)
    vars(notebook).update(get_ipython=None, _ih=cells)
    exec("\n".join(cells), vars(notebook))
    with pytest.raises(birdhouse.InputError, match="config no longer matches its source"):
        birdhouse.check(SPEC, architectures=notebook.Flooding)
    del notebook.config.more
    for notebook.config.hops in (2, 3):
        comparison = birdhouse.compare(SPEC, architectures=notebook.Flooding, report=False)
        assert delivered(comparison) == [10 * (notebook.config.hops - 1)]
