"""The pytest fixtures for live networks (docs/testing.md).

Pytest loads this module in every project of the environment, so it imports nothing else of Birdhouse.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from typing import Any

import pytest

import birdhouse

_networks: dict[object, list[birdhouse.LiveNetwork]] = {}
"""By the test or module that owns them. `pytest.StashKey` would break projects with an older pytest."""


@pytest.fixture
def birdhouse_live(request: pytest.FixtureRequest) -> Iterator[Callable[..., birdhouse.LiveNetwork]]:
    """A function that starts a network until the test ends. It takes the arguments of `birdhouse.live`."""
    yield from _factory(request)


@pytest.fixture(scope="module")
def birdhouse_live_module(request: pytest.FixtureRequest) -> Iterator[Callable[..., birdhouse.LiveNetwork]]:
    """Like `birdhouse_live`, for a fixture whose network is shared by the tests of a module."""
    yield from _factory(request)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> None:
    """Attach the logs of the running networks to a test that failed."""
    if call.excinfo is None or call.excinfo.errisinstance(pytest.skip.Exception):
        return
    networks = [each for node in item.listchain() for each in _networks.get(node, [])]
    for number, network in enumerate(networks, 1):
        for name, tail in network.log_tails().items():
            item.add_report_section(call.when, f"{name} (network {number})" if networks[1:] else name, tail)


def _factory(request: pytest.FixtureRequest) -> Iterator[Callable[..., birdhouse.LiveNetwork]]:
    networks = _networks[request.node] = []
    with ExitStack() as stack:
        stack.callback(_networks.pop, request.node)

        def start(*arguments: Any, **options: Any) -> birdhouse.LiveNetwork:
            network = stack.enter_context(birdhouse.live(*arguments, **options))
            networks.append(network)
            return network

        yield start
