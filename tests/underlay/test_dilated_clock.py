"""What a process sees of a dilation factor."""

import asyncio
import time

import pytest

from edge.mqtt.model_broker import BrokerConfig
from edge.mqtt.mosquitto import mosquitto
from underlay.emulation.mininet import tcp_timers
from underlay.hosting.dilated_loop import new_loop
from underlay.kernel import dilation
from underlay.kernel.reactor import Reactor


@pytest.fixture
def by_ten():
    dilation.dilate(10)
    yield
    dilation.dilate(1)


async def sleep():
    await asyncio.sleep(0.02)


async def time_out():
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.02):
            await asyncio.Event().wait()


def in_asyncio(wait):
    with asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(wait())


@pytest.mark.usefixtures("by_ten")
@pytest.mark.parametrize(
    "wait",
    [
        lambda: in_asyncio(sleep),
        lambda: in_asyncio(time_out),
        lambda: Reactor().run(lambda: False, dilation.monotonic() + 0.02),
    ],
    ids=["call_later", "call_at", "the supervisor"],
)
def test_no_wait_ends_before_its_dilated_time(wait):
    real_s, own_s, unix_s = time.monotonic(), dilation.monotonic(), dilation.unix_s()
    wait()
    own_s, unix_s, real_s = (
        dilation.monotonic() - own_s,
        dilation.unix_s() - unix_s,
        time.monotonic() - real_s,
    )
    assert real_s >= 0.19
    assert 0.019 <= min(own_s, unix_s) <= max(own_s, unix_s) <= real_s / 10 + 1e-4


@pytest.mark.usefixtures("by_ten")
def test_tcp_does_not_give_up_sooner():
    """By default it tries for 924.6 s. Each further retry adds 120 s."""
    assert 924.6 + 120 * (tcp_timers.sysctls()["ipv4/tcp_retries2"] - 15) >= 9246


def test_real_time_changes_no_setting_of_the_kernel():
    assert (tcp_timers.sysctls(), tcp_timers.rto_min_s()) == ({}, None)


def test_the_broker_saves_and_forgets_as_many_times_later():
    plan = mosquitto(BrokerConfig(autosave_interval_s=30, session_expiry_s=7200)).dilated(4)
    assert {"autosave_interval 120", "persistent_client_expiration 8h"} <= set(
        plan.files["mosquitto.conf"].split("\n")
    )
