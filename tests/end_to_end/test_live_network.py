"""`up` serves a network in which commands run on a device, and a fault cuts it off."""

import subprocess
import sys

import pytest

pytestmark = [pytest.mark.smoke, pytest.mark.emulation, pytest.mark.patient, pytest.mark.linux]

SPEC = """
architectures = ["unconfirmed"]
network = { shape = "star", birdhouses = 2, relays = 0 }
links.radio = { profile = "wifi-good", loss_ratio = 0 }
program = [{ name = "web", devices = "cam2", argv = ["%s", "-u", "-m", "http.server", "8000"] }]
"""
FETCH = "import sys, urllib.request as r; r.build_opener(r.ProxyHandler({})).open(sys.argv[1], timeout=3)"


def test_a_device_reaches_anothers_program_until_that_crashes(tmp_path):
    from tests.topologies.running.live_system import COMMAND, await_, up

    with up(tmp_path, spec=SPEC % sys.executable) as network:

        def birdhouse(command, *arguments):
            words = [*COMMAND, command, "--run", network.run, *arguments]
            return subprocess.run(words, capture_output=True, text=True, check=False)

        def can_fetch():
            return (
                birdhouse("exec", "cam1", "--", sys.executable, "-c", FETCH, "http://cam2:8000/").returncode
                == 0
            )

        await_(can_fetch)
        await_(lambda: "GET / HTTP" in birdhouse("logs", "cam2").stdout)
        assert birdhouse("fault", "crash", "cam2").returncode == 0
        assert not can_fetch()
