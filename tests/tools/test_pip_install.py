"""The wheel that pip builds from a git URL gives a command that works outside the checkout.

Nothing is downloaded: the new environment borrows the libraries of the one that runs the tests.
"""

import os
import shutil
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path

import pytest

from tests.gateway.service.served import served
from tests.topologies.running.live_simulation import Network

ROOT = Path(__file__).parents[2]
OFFLINE = ("--no-index", "--no-deps", "--no-build-isolation", "--no-cache-dir")
SPEC = """
duration_s = 70
network = { shape = "grid", birdhouses = 2, relays = 1 }
sensor = [{ kind = "temperature", period_s = 1 }]
"""

pytestmark = pytest.mark.needs("git")


def run(*command, cwd, status=0):
    environment = {
        name: value for name, value in os.environ.items() if not name.startswith(("GIT_", "PYTHONPATH"))
    }
    done = subprocess.run(command, cwd=cwd, env=environment, text=True, capture_output=True, check=False)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout


@pytest.fixture
def clone(tmp_path):
    """A repository with the tracked files as they are now, committed or not."""
    folder = tmp_path / "clone"
    for name in run("git", "ls-files", "-z", "--", ":!tests", cwd=ROOT).split("\0"):
        if (ROOT / name).is_file():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, folder / name)
    settings = ("-c", "user.name=test", "-c", "user.email=test@birdhouse.test", "-c", "commit.gpgsign=false")
    for command in (("init",), ("add", "."), (*settings, "commit", "--no-verify", "--message", "test")):
        run("git", *command, cwd=folder)
    return folder


@pytest.fixture
def environment(tmp_path):
    """Python does not read the `.pth` files of borrowed folders, so the editable checkout stays invisible."""
    folder = tmp_path / "env"
    venv.create(folder, symlinks=True)
    borrowed = [entry for entry in sys.path if entry.endswith("site-packages")]
    Path(sysconfig.get_path("purelib", "venv", {"base": folder}), "borrowed.pth").write_text(
        "\n".join(borrowed)
    )
    return folder


@pytest.mark.slow
def test_the_installed_command_works(clone, environment, tmp_path, monkeypatch):
    python, birdhouse = environment / "bin/python", environment / "bin/birdhouse"
    # `pip install` takes the same two steps for a git URL.
    run(python, "-m", "pip", "wheel", *OFFLINE, "--wheel-dir", "dist", f"git+{clone.as_uri()}", cwd=tmp_path)
    (wheel,) = tmp_path.glob("dist/birdhouse-*-py3-none-any.whl")
    run(python, "-m", "pip", "install", *OFFLINE, "--ignore-installed", wheel, cwd=tmp_path)
    shutil.rmtree(clone)

    assert run(python, "-c", "import topologies; print(topologies.__file__)", cwd=tmp_path).startswith(
        str(environment)
    )
    assert "bottleneck" in run(birdhouse, "question", cwd=tmp_path)
    (tmp_path / "tiny.toml").write_text(SPEC)
    run(birdhouse, "compare", "tiny.toml", "--fabric", "simulation", "--out", "result", cwd=tmp_path)
    report = (tmp_path / "result/report.html").read_text(encoding="utf-8")
    assert "<svg" in report
    assert "paneElement" in report, "the playback needs the script that the wheel ships"
    check_examples(environment, tmp_path)

    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("PYTHONPATH", raising=False)
    check_live_comparison(birdhouse, tmp_path)
    (tmp_path / "oak.csv").write_text("time,temperature\n2025-05-01T10:00Z,4\n2025-05-01T10:30Z,7\n")
    with served(tmp_path / "data", command=(birdhouse,)):
        run(birdhouse, "import", "oak.csv", "--dir", "data", cwd=tmp_path)
        result = run(birdhouse, "job", "run", "hourly", "--dir", "data", "--format", "csv", cwd=tmp_path)
    assert result.splitlines()[1:] == ["oak,temperature,2025-05-01T10:00:00Z,2,5.5,4,7"]


def check_examples(environment, folder):
    python, birdhouse = environment / "bin/python", environment / "bin/birdhouse"
    run(birdhouse, "new", "--examples", cwd=folder)
    offloading = ("compare", "examples/squirrel.toml", "--fabric", "simulation", "--no-report")
    assert "finished on time" in run(birdhouse, *offloading, cwd=folder)
    # A lab starts without a solution, so its tests must fail, and say why.
    failures = {"lab": "No progress", "lab-sharding": "No progress", "lab-mapreduce": "Nobody has mapped"}
    for lab, words in failures.items():
        assert words in run(python, "-m", "pytest", "-qx", f"examples/{lab}", cwd=folder, status=1)


def check_live_comparison(birdhouse, folder):
    command = [birdhouse, "up", "tiny.toml", "--fabric", "simulation", "--compare", "--json", "--port=http=0"]
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, text=True) as process:
        try:
            network = Network(process, folder, os.environ)
            with network.http:
                assert "gossip" in str(network.state()["comparison"])
                assert "paneElement" in network.http.get("/dashboard/pane.js").text
        finally:
            process.terminate()
