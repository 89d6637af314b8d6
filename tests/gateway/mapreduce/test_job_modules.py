"""A job takes the modules beside it to wherever it runs."""

import random
import shutil
import sys
from contextlib import closing
from importlib import import_module

import pytest

import birdhouse
from gateway.mapreduce.api.job_runs import run, source_of
from gateway.mapreduce.loading.job_loading import load
from tests.docs.manual import Block
from tests.docs.terminal import Terminal
from topologies.planning.jobs import load_job
from topologies.spec.reader import parse_spec
from underlay.errors import BirdhouseError, InputError
from underlay.support.pool import LOCAL_SCHEDULER

TABLE = "time,device,depth,temperature\n2024-05-01T00:00:00Z,a,1,10\n2024-05-01T01:00:00Z,a,2,20\n"
TOTAL = """
from birdhouse import Observations, Sum
from calib import depth
job = Observations(records="rows").value(depth).aggregate(x=Sum())
"""
MAPPER = "\nfrom birdhouse import Job\njob = Job(lambda _: f(), sum)"
SEVEN = "def f(): return 7"


def project(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return folder / "own.py"


def scaled(folder, factor, padding=""):
    """A job whose result is 3 times the factor. Only its module says which column it reads."""
    calib = "def depth(r):\n    import factors\n    return r.fields['depth'] * factors.DEPTH"
    return project(folder, {"own.py": TOTAL, "calib.py": calib, "factors.py": f"DEPTH = {factor}#{padding}"})


@pytest.fixture
def table(tmp_path):
    (tmp_path / "pond.csv").write_text(TABLE)
    return tmp_path / "pond.csv"


@pytest.mark.parametrize(
    ("statement", "files"),
    [
        ("from calib import f", {"calib.py": SEVEN}),
        ("from calib import *", {"calib.py": "from b import f", "b.py": f"import calib\n{SEVEN}"}),
        ("import lab.a.b; f = lab.a.b.f", {"lab/a/b.py": SEVEN}),
        ("import lab.a as a; f = a.f", {"lab/a.py": "from .b import f", "lab/b.py": SEVEN}),
        ("from lab import f", {"lab/__init__.py": "from . import a; f = a.f", "lab/a.py": SEVEN}),
        (f"import json, msgspec, kv\n{SEVEN}", dict.fromkeys(("json.py", "msgspec.py", "kv.py"), "1 / 0")),
    ],
)
def test_imports_need_no_folder(statement, files, tmp_path):
    source = source_of(project(tmp_path / "gone", {"own.py": statement + MAPPER, **files}))
    shutil.rmtree(tmp_path / "gone")
    source.parameters["input.same_instant"] = "keep"  # so that it is loaded again
    assert load(source).mapper(None) == 7
    assert not {"calib", "lab"} & sys.modules.keys()


def test_a_module_finds_its_data_file(tmp_path):
    calib = "import pathlib\nf = pathlib.Path(__file__).with_name('offset').read_text"
    job = project(tmp_path, {"own.py": f"from calib import f{MAPPER}", "calib.py": calib, "offset": "7"})
    assert load(source_of(job)).mapper(None) == "7"


def test_the_job_of_a_spec_is_the_same_in_any_folder(tmp_path):
    (settings,) = parse_spec('job = [{ job = "own.py" }]').job
    one, other = (load_job(settings, "job", scaled(tmp_path / name, 1).parent) for name in ("a", "bb"))
    assert one == other


@pytest.mark.parametrize(
    ("calib", "message"),
    [
        ("\n1 / 0", "own.py:3: calib.py:2: ZeroDivisionError"),
        ("\ndef", "own.py:3: calib.py:2: SyntaxError"),
        ("", "own.py:3: ImportError: cannot import name 'depth' from 'calib'"),
    ],
)
def test_an_error_names_the_module(calib, message, tmp_path):
    with pytest.raises(InputError, match=message):
        source_of(project(tmp_path, {"own.py": TOTAL, "calib.py": calib}))


@pytest.mark.integration
def test_modules_of_one_name_do_not_mix_here_or_on_a_dask_worker(table, tmp_path, monkeypatch):
    from distributed import LocalCluster

    folder = tmp_path / "jobs"
    sources = {factor: source_of(scaled(folder, factor)) for factor in (1, 10)}
    scaled(folder, 100)
    with monkeypatch.context() as notebook:
        notebook.syspath_prepend(folder)
        notebook.chdir(folder)
        notebook.delattr(sys.modules["__main__"], "__file__", raising=False)
        calib = import_module("calib")
        for factor, function in {100: calib.depth, 200: lambda r: 2 * calib.depth(r)}.items():
            query = birdhouse.Observations(records="rows").value(function)
            sources[factor] = source_of(query.aggregate(x=birdhouse.Sum()))
        del sys.modules["calib"]
    shutil.rmtree(folder)
    for factor, source in sources.items():
        assert run(source, "local", [table]).result.table().rows[0][-1] == 3 * factor
    local = {"host": "127.0.0.1", "dashboard_address": None, "scheduler_kwargs": LOCAL_SCHEDULER}
    with LocalCluster(n_workers=1, threads_per_worker=1, local_directory=str(tmp_path), **local) as cluster:
        for factor in (*sources, 1):
            outcome = run(sources[factor], "dask", [table], scheduler=cluster.scheduler_address)
            assert outcome.result.table().rows[0][-1] == 3 * factor


@pytest.mark.integration
def test_a_notebook_queries_a_service_with_modules_that_fit_in_a_message(table, tmp_path):
    from tests.matrix.servers import Servers

    with closing(Servers("off")) as servers:
        service = servers.service.folder
        birdhouse.import_files(table, service)
        cell = f"from birdhouse import query\nservice = {str(service)!r}\n"
        for factor in (1, 10):
            scaled(tmp_path / str(factor), factor)
            cell += f"assert query('{factor}/own.py', service).rows == [dict(x={3 * factor})]\n"
        cell += "query('select count(*) from readings', service)"
        with Terminal(tmp_path) as terminal:
            terminal.enter(Block("python", cell))
        large = scaled(tmp_path, 2, padding=random.Random(0).randbytes(50_000).hex())
        assert birdhouse.query(large, table).rows == [{"x": 6}]
        with pytest.raises(BirdhouseError, match=r"'calib' \(install it on every worker.*40 KiB"):
            birdhouse.query(large, service)
