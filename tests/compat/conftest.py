"""Copies of what the releases stored."""

import subprocess

import pytest

from tests.compat.interface import RELEASED


@pytest.fixture(
    params=[
        "ba9c77e",
        "f252d00",
        "9b1b428f",
        "ff4af002",
        "655defdc",
        "bbeac72e",
        "dbc936d1",
        "3a1bec65",
        "31dee8a8",
        "e00c6254",
        "2460824e",
    ]
)
def release(request):
    """Each release that has its own folder in `released/`."""
    return request.param


@pytest.fixture
def stored(tmp_path):
    """A function that unpacks an archive of `released/`, such as `ba9c77e/paxos`, and returns its copy."""

    def unpack(name):
        subprocess.run(["tar", "xf", RELEASED / f"{name}.tar.xz", "-C", tmp_path], check=True)
        return tmp_path / name.rpartition("/")[2]

    return unpack
