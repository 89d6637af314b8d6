"""The code of earlier releases, taken from this repository's history."""

import shutil
import subprocess
from pathlib import Path

from tests.needs import skip_or_fail

COMMITS = {
    "0.3.0": "9b1b428f",
    "0.4.0": "ff4af002",
    "0.6.0": "bbeac72e",
    "0.10.0": "e00c6254",
    "0.11.0": "2460824e",
}
"""The releases whose code a test runs, oldest first."""
LAST_RELEASE = list(COMMITS)[-1]
"""CI upgrades a cluster from this release, and compares how it reads tables and messages."""
PACKAGES = ("birdhouse", "edge", "gateway", "kv", "topologies", "underlay")
REPOSITORY = Path(__file__).parents[1]


class NoHistory(Exception):
    """Git cannot supply a commit, as in a shallow clone. The message says what is missing."""


def unpack_commit(commit: str, folder: Path) -> Path:
    """Write a commit's packages into a new folder, and return that. Raises NoHistory."""
    if not shutil.which("git"):
        raise NoHistory("git")
    git = ["git", "-c", f"safe.directory={REPOSITORY}", "-C", str(REPOSITORY)]
    archive = subprocess.run([*git, "archive", commit, *PACKAGES], capture_output=True, check=False)
    if archive.returncode:
        raise NoHistory(f"commit {commit} in the repository's history: {archive.stderr.decode().strip()}")
    folder.mkdir()
    subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
    return folder


def unpack_release(release: str, folder: Path) -> Path:
    """Like `unpack_commit`, for a test. Without the history, the test is skipped, or fails in CI."""
    try:
        return unpack_commit(COMMITS[release], folder)
    except NoHistory as missing:
        skip_or_fail(str(missing))
