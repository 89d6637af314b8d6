"""The pytest fixtures for live networks (docs/failures/testing.md).

Pytest loads this module in every project of the environment, so it imports nothing else of Birdhouse.
"""

from __future__ import annotations

import shutil
import sys
import tempfile
from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import pytest

import birdhouse

_configs: list[pytest.Config] = []
"""The sessions of this process, the innermost last. `pytest.StashKey` would break an older pytest."""
_running: list[birdhouse.LiveNetwork] = []
_stopped: list[Path] = []
"""Logs and captures of the networks that stopped during this test. They are deleted unless it fails."""


@pytest.fixture
def birdhouse_live() -> Iterator[Callable[..., birdhouse.LiveNetwork]]:
    """A function that starts a network until the test ends. It takes the arguments of `birdhouse.live`."""
    yield from _factory()


@pytest.fixture(scope="module")
def birdhouse_live_module() -> Iterator[Callable[..., birdhouse.LiveNetwork]]:
    """Like `birdhouse_live`, for a fixture whose network is shared by the tests of a module."""
    yield from _factory()


def on_network_start(network: birdhouse.LiveNetwork) -> None:
    """Track a network while pytest runs. Called for every network, even if no fixture started it."""
    if _configs:
        _running.append(network)


def on_network_stop(network: birdhouse.LiveNetwork) -> None:
    """Save the files that the network is about to delete, because the test's outcome is not known yet."""
    try:
        _running.remove(network)
    except ValueError:  # stopped before
        return
    if _configs:
        _stopped.extend(_save([network]))


def pytest_configure(config: pytest.Config) -> None:
    _configs.append(config)
    config.add_cleanup(lambda: _configs.remove(config))


@pytest.hookimpl(hookwrapper=True, tryfirst=True)
def pytest_runtest_makereport(call: pytest.CallInfo[None]) -> Generator[None, Any, None]:
    """Show the logs of a test that failed, and keep them and its captures."""
    outcome = yield
    if outcome.excinfo is None and outcome.get_result().failed:
        _add_logs(outcome.get_result())
    if call.when == "teardown":
        while _stopped:
            shutil.rmtree(_stopped.pop(), ignore_errors=True)


def _add_logs(report: pytest.TestReport) -> None:
    networks = list(_running)
    for number, network in enumerate(networks, 1):
        suffix = f" (network {number})" if len(networks) > 1 else ""
        with suppress(OSError):  # another thread may be stopping the network
            for name, tail in network.log_tails().items():
                report.sections.append((f"Captured {name}{suffix} {report.when}", tail))
    folders = [*_save(networks), *_stopped]
    _stopped.clear()
    if not folders:
        return
    title = "Birdhouse kept the logs and captures in"
    text = "\n".join(map(str, folders))
    add_section = getattr(report.longrepr, "addsection", None)
    if add_section:  # shown also with --show-capture=no
        add_section(title, text)
    else:
        report.sections.append((title, text))


def _save(networks: list[birdhouse.LiveNetwork]) -> Iterator[Path]:
    """Save each network's logs and captures in a new folder, and yield the folders.

    They are created next to `tmp_path`, so that pytest eventually removes them.
    """
    for network in networks:
        factory = getattr(_configs[-1], "_tmp_path_factory", None)  # missing with `-p no:tmpdir`
        try:
            parent = factory.getbasetemp() if factory else None
            folder = Path(tempfile.mkdtemp(prefix="birdhouse-", dir=parent))
            for name, file in network.log_files().items():
                (folder / name).parent.mkdir(exist_ok=True)
                with suppress(FileNotFoundError):  # being rotated
                    _link_or_copy(file, folder / name)
        except OSError as error:
            print(f"Birdhouse cannot keep the logs and captures: {error}", file=sys.stderr)
        else:
            yield folder


def _link_or_copy(source: Path, target: Path) -> None:
    """Hard-link a file, which takes no time or space even for a large capture. Copy it if that fails."""
    try:
        target.hardlink_to(source)
    except OSError:
        shutil.copyfile(source, target, follow_symlinks=False)


def _factory() -> Iterator[Callable[..., birdhouse.LiveNetwork]]:
    with ExitStack() as stack:

        def start(*arguments: Any, **options: Any) -> birdhouse.LiveNetwork:
            __tracebackhide__ = True
            network = birdhouse.live(*arguments, **options).start()
            stack.callback(network.stop)
            return network

        yield start
