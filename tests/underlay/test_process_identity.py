"""A process counts as alive for as long as it can hold files and ports."""

import os
import subprocess
import sys

import psutil
import pytest

from tests.waiting import until
from underlay.kernel.processes import Identity

pytestmark = pytest.mark.integration

END_MAIN_THREAD = """
import ctypes, threading
threading.Thread(target=threading.Event().wait).start()
ctypes.CDLL(None).pthread_exit(None)
"""


def test_a_process_is_alive_until_its_last_thread_ends():
    with subprocess.Popen([sys.executable, "-c", END_MAIN_THREAD]) as child:
        try:
            identity = Identity.of(child.pid)
            until(lambda: psutil.Process(child.pid).status() == psutil.STATUS_ZOMBIE)
            assert identity.alive
        finally:
            child.kill()
        os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)  # It remains a zombie.
        assert not identity.alive
