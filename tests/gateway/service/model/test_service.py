"""Runs every operation once, in the order that the seed gives."""

import shutil
import time
from contextlib import closing
from random import Random

import pytest

from tests.gateway.service.model.cluster import HOSTS, Cluster
from tests.gateway.service.model.driver import Driver
from tests.gateway.service.model.operations import OPERATIONS, send_invalid_input, send_readings


@pytest.mark.slow
@pytest.mark.sweep(1, cost=50)
@pytest.mark.needs("mosquitto")
@pytest.mark.timeout(1200)
def test_a_cluster_keeps_what_it_acknowledged(seed, tmp_path):
    rng = Random(seed)
    first_data = [send_readings, send_invalid_input]  # so that an early failure has something to lose
    operations = first_data + rng.sample(OPERATIONS, len(OPERATIONS))
    with closing(Cluster(tmp_path / "cluster")) as cluster:
        cluster.start_all()
        driver = Driver(cluster, rng)
        for operation in operations:
            print(f"== {time.strftime('%X')} {operation.__name__}, on {', '.join(cluster.running)}")
            operation(driver)
            driver.check()
        cluster.start_all()
        for host in HOSTS:
            driver.check(host)
        driver.check_job()
    shutil.rmtree(cluster.folder)  # a soak would fill the disk
