"""The kernel accepts the BPF program and uses its timeout.

Recent kernels accept more programs than Linux 6.1. The mark `netem` runs this test on Debian's kernel.
"""

import os

import pytest

from tests.underlay.emulation.run.syn_probe import syn_timeout_s
from underlay.kernel.cgroups import ROOT
from underlay.kernel.syn_timeout import set_syn_timeout


@pytest.fixture
def group():
    top = ROOT if (ROOT / "cgroup.controllers").exists() else ROOT / "unified"
    cgroup = top / f"syn-timeout-test-{os.getpid()}"
    cgroup.mkdir()
    yield cgroup
    cgroup.rmdir()


@pytest.mark.netem
def test_sockets_of_the_group_get_the_timeout(group):
    set_syn_timeout(group, 40.0)
    assert syn_timeout_s(group) == 40
