"""Runs every operation once, in the order that the seed gives."""

import shutil
import time
from contextlib import closing
from random import Random

import pytest

from tests.gateway.service.model.cluster import HOSTS, Cluster
from tests.gateway.service.model.driver import Driver
from tests.gateway.service.model.model import Settings
from tests.gateway.service.model.operations import (
    OPERATIONS,
    back_up_and_merge,
    crash_while_packing,
    expire_a_kind_and_lift_all_limits,
    send_invalid_input,
    send_readings,
    set_clocks_wrong_and_correct_them,
)
from tests.gateway.service.packing import blocks_in, loose_keys
from tests.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.needs("mosquitto"), pytest.mark.timeout(1200)]


@pytest.mark.sweep(1, cost=100)
def test_a_cluster_keeps_what_it_acknowledged(seed, tmp_path):
    run_operations(seed, tmp_path, packing="halfway")


@pytest.mark.sweep(0, cost=100)
@pytest.mark.parametrize("packing", ["off", "on"])
def test_it_does_so_with_packing_off_or_on_from_the_start(seed, tmp_path, packing):
    run_operations(seed, tmp_path, packing)


@pytest.mark.sweep(1, cost=100)
def test_one_machine_does_so_under_wrong_clocks(seed, tmp_path):
    with closing(Cluster(tmp_path / "cluster", pack=False, hosts=HOSTS[:1])) as cluster:
        cluster.start_all()
        driver = Driver(cluster, Random(seed))
        for operation in (
            send_readings,
            set_clocks_wrong_and_correct_them,
            expire_a_kind_and_lift_all_limits,
        ):
            operation(driver)
            driver.check()


def run_operations(seed, tmp_path, packing):
    rng = Random(seed)
    first_data = [send_readings, send_invalid_input]  # so that an early failure has something to lose
    operations = first_data + rng.sample(OPERATIONS, len(OPERATIONS)) + [back_up_and_merge]
    if packing != "off":
        operations.insert(len(operations) // 2, crash_while_packing)
    with closing(Cluster(tmp_path / "cluster", pack=packing == "on")) as cluster:
        cluster.start_all()
        driver = Driver(cluster, rng)
        driver.model.configured(Settings(pack=packing == "on"))
        for operation in operations:
            print(f"== {time.strftime('%X')} {operation.__name__}, on {', '.join(cluster.running)}")
            operation(driver)
            driver.check()
        cluster.start_all()
        if packing != "off":
            until(lambda: not loose_keys(cluster.admin), 0.5)
        assert bool(blocks_in(cluster.admin)) == (packing != "off")
        for host in HOSTS:
            driver.check(host)
        driver.check_job()
    shutil.rmtree(cluster.folder)  # a soak would fill the disk
