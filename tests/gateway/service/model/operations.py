"""What senders and owners do to a service, and what goes wrong with it.

An operation is a function of the driver, marked with `@operation`. It must work after any other: one machine
may be down, and any limit may be set. The test compares the service with the model after each.
Take random choices only from `driver.rng`, and do not let their number depend on timing.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from concurrent.futures import FIRST_COMPLETED, ThreadPoolExecutor, wait
from dataclasses import replace

from tests.gateway.service.model.clients import PROTOCOLS
from tests.gateway.service.model.cluster import HOSTS
from tests.gateway.service.model.driver import Driver
from tests.gateway.service.model.messages import DAY_S, KINDS, PICTURE
from tests.gateway.service.model.model import KEY_BYTES_MIN, SHORT_DAYS, Row
from tests.waiting import until

MIB = 2**20
BEHIND_S = 3 * DAY_S
TIDE_BYTES = 400
MQTT = ("mqtt3", "mqtt5")
STREAM_PROTOCOLS = ("http", *MQTT)

Operation = Callable[[Driver], None]
OPERATIONS: list[Operation] = []


def operation(function: Operation) -> Operation:
    OPERATIONS.append(function)
    return function


# -- sending


@operation
def send_readings(driver: Driver) -> None:
    for protocol in PROTOCOLS:
        for message in driver.messages.readings():
            driver.send(message, protocol)


@operation
def send_pictures(driver: Driver) -> None:
    for protocol in ("http", driver.rng.choice(MQTT)):
        t_event = driver.rng.choice([None, driver.messages.past_s()])
        driver.send(driver.messages.picture(MIB + driver.rng.randrange(1, 100_000), t_event), protocol)
    driver.send(driver.messages.picture(70_000), "coap")


@operation
def retry_through_every_gateway(driver: Driver) -> None:
    for message in (*driver.messages.readings(), driver.messages.picture(70_000)):
        for host in driver.cluster.running:
            driver.send(message, host=host)


@operation
def resend_readings_of_one_second(driver: Driver) -> None:
    """A sensor is faster than its clock. It has several requests in flight, and resends in any order."""
    messages, rng = driver.messages, driver.rng
    for protocol in PROTOCOLS:
        series, t_event = messages.number(), messages.past_s()
        second = [
            messages.reading(messages.number(series.kind, series.device), t_event=t_event) for _ in range(3)
        ]
        for in_flight in (len(second), 1, len(second)):
            attempts = [(message, protocol, driver.any_host()) for message in rng.sample(second * 2, 5)]
            with ThreadPoolExecutor(in_flight) as senders:
                list(senders.map(lambda attempt: driver.send(*attempt), attempts))


@operation
def send_from_a_wrong_clock(driver: Driver) -> None:
    messages, future_s = driver.messages, int(time.time()) + 10 * 3600
    for numbered in (False, True):
        driver.send(messages.reading(messages.number("wind", "mast"), numbered=numbered, t_event=future_s))
    driver.send(messages.reading(messages.number("wind", "mast")))


@operation
def send_invalid_input(driver: Driver) -> None:
    for protocol in PROTOCOLS:
        driver.send(driver.messages.invalid(), protocol)
        for topic in ("birdhouse/pond/level", "birdhouse/pond/sensor/level"):
            message = driver.messages.undecodable(topic)
            if protocol in MQTT:
                driver.send(message, protocol)
            else:
                assert not driver.send_in_vain(message, protocol)


@operation
def send_messages_without_a_reading(driver: Driver) -> None:
    """Under a source's topic, and under one that has neither a source nor a subscriber."""
    for protocol in PROTOCOLS:
        driver.send(driver.messages.without_reading("tele/pond/SENSOR"), protocol)
    for protocol in MQTT:
        driver.send(driver.messages.without_reading("meadow/temperature"), protocol)


@operation
def import_overlapping_files(driver: Driver) -> None:
    settings = driver.model.settings
    options = ["--allow-deletions"] if settings.keep_bytes else []
    rows = _history(driver, driver.rng.choice(KINDS), 30)
    driver.import_rows(rows[:20], *options)
    driver.import_rows(rows[10:], *options)


# -- settings


@operation
def change_the_source(driver: Driver) -> None:
    """Two of the three settings, so that a source is added, changed or removed."""
    for topic in driver.rng.sample([None, "garden/+/air", "garden/+/+"], 2):
        driver.configure(source_topic=topic)
        for protocol in PROTOCOLS:
            message = driver.messages.for_source()
            if topic is not None:
                driver.send(message, protocol)
            elif driver.send_in_vain(message, protocol):
                assert protocol in MQTT, "only a broker accepts foreign topics"


@operation
def change_the_payload_limit(driver: Driver) -> None:
    limit_bytes = MIB + driver.rng.randrange(100_000, 300_000)
    driver.configure(payload_bytes=limit_bytes)
    driver.send(driver.messages.picture(limit_bytes), driver.rng.choice(STREAM_PROTOCOLS))
    for protocol in PROTOCOLS:
        for size_bytes in (limit_bytes + 1, 5 * limit_bytes):
            assert not driver.send_in_vain(driver.messages.picture(size_bytes), protocol)


# -- retention


@operation
def limit_the_pictures(driver: Driver) -> None:
    limit_bytes = driver.rng.randrange(3 * MIB // 2, 2 * MIB)
    driver.configure(keep_bytes=None, keep_bytes_by_kind={PICTURE: limit_bytes})
    _exceed(driver, limit_bytes)


@operation
def limit_the_whole_store(driver: Driver) -> None:
    limit_bytes = driver.rng.randrange(2 * MIB, 3 * MIB)
    _exceed(driver, limit_bytes)
    driver.configure(keep_bytes=limit_bytes, keep_bytes_by_kind={})


@operation
def expire_a_kind_and_lift_all_limits(driver: Driver) -> None:
    """The other kinds stay: most are dated more than a day ago, but they were stored today."""
    kind = driver.rng.choice(KINDS)
    for message in driver.messages.readings(kind):
        driver.send(message)
    driver.configure(keep_days=1, keep_days_by_kind={kind: SHORT_DAYS})
    driver.check()
    driver.configure(keep_days=None, keep_bytes=None, keep_days_by_kind={}, keep_bytes_by_kind={})


@operation
def import_more_than_fits(driver: Driver) -> None:
    limit_bytes = 3000
    driver.configure(keep_bytes_by_kind=driver.model.settings.keep_bytes_by_kind | {"depth": limit_bytes})
    driver.send(driver.messages.reading(driver.messages.number("depth")))
    rows = _history(driver, "depth", limit_bytes // KEY_BYTES_MIN + 1)
    driver.import_rows(rows, refusal="keep_bytes")
    driver.check()
    driver.import_rows(rows, "--allow-deletions")


# -- slips, which must delete nothing


@operation
def mistype_a_limit(driver: Driver) -> None:
    """On one machine, which then restarts. The model keeps the previous settings."""
    cluster, settings, kind = driver.cluster, driver.model.settings, driver.rng.choice(KINDS)
    for message in driver.messages.readings(kind):
        driver.send(message)
    slip = driver.rng.choice(
        [
            {"keep_bytes": 200},
            {"keep_bytes_by_kind": settings.keep_bytes_by_kind | {kind: 200}},
            {"keep_days": SHORT_DAYS},
            {"keep_days_by_kind": {kind: SHORT_DAYS}},
        ]
    )
    cluster.start_all()
    host = driver.any_host()
    cluster.configure(replace(settings, **slip), wait=True, hosts=[host])
    assert cluster.held_limits(host)
    cluster.command("cluster", "confirm", "0123abcd", exit_code=2)
    cluster.kill(host)
    cluster.start_all()
    code = cluster.held_limits(host)
    assert f"cluster confirm {code}" in " ".join(cluster.command("kv", "status").stdout.split())
    driver.send(driver.messages.picture(70_000), "http", host)
    driver.check(host)
    cluster.configure(settings, wait=True, hosts=[host])
    assert not cluster.held_limits(host)


@operation
def delete_with_a_mistyped_bound(driver: Driver) -> None:
    item = driver.messages.number()
    driver.send(driver.messages.reading(item))
    for bound in driver.rng.sample(["--until=2020010112", "--since=204001", "--since=14", "--until=inf"], 2):
        driver.cluster.command("delete", item.device, bound, "--yes", exit_code=2)
    bound = driver.rng.choice(["--until=20200101120000", "--until=202001011200", "--since=20900101000000"])
    assert "nothing to delete" in driver.cluster.command("delete", item.device, bound, "--yes").stdout


# -- failures


@operation
def kill_a_machine_and_run_a_job(driver: Driver) -> None:
    """The machine stays down until the next failure."""
    _kill_while_sending(driver)
    driver.check_job()


@operation
def lose_a_disk(driver: Driver) -> None:
    host = _kill_while_sending(driver)
    driver.cluster.erase_disk(host)
    driver.check_job()
    driver.cluster.start_all()
    driver.check(host)


@operation
def kill_all_machines_and_retry(driver: Driver) -> None:
    messages = [*driver.messages.readings(), driver.messages.picture(70_000)]
    for message in (*messages, *driver.messages.readings()):
        driver.send(message)
    for host in driver.cluster.running:
        driver.cluster.kill(host)
    driver.cluster.start_all()
    for message in messages:
        driver.send(message)


@operation
def set_clocks_wrong_and_correct_them(driver: Driver) -> None:
    """Ahead and behind. One error begins at a restart, and the other ends at one. No key returns."""
    cluster, rng = driver.cluster, driver.rng
    limits = driver.model.settings.keep_bytes_by_kind
    cluster.start_all()
    driver.configure(keep_days=1, keep_bytes_by_kind=limits | {"tide": TIDE_BYTES})
    ahead_s = 730 * DAY_S
    errors_s = rng.sample([ahead_s, -BEHIND_S], 2)
    victims = rng.sample([cluster.hosts, [rng.choice(cluster.hosts)]], 2)
    for error_s, hosts, at_restart in zip(errors_s, victims, (True, False), strict=True):
        # It has the lock's slot, so its group has seen the clocks when the lock has expired.
        cluster.execute(b"SET", b"{lock}day", b"1", b"EX", b"%d" % DAY_S)
        majority_is_ahead = error_s == ahead_s and len(hosts) > len(cluster.hosts) / 2
        expected = None if majority_is_ahead else b"1"
        _set_clocks(driver, hosts, error_s, restart=at_restart)
        until(lambda expected=expected: cluster.execute(b"GET", b"{lock}day") == expected, 0.2)
        _set_clocks(driver, hosts, 0, restart=not at_restart)
        assert cluster.execute(b"GET", b"{lock}day") == expected
    driver.configure(keep_days=None, keep_bytes_by_kind=limits)


# -- what the test runs at fixed places


def back_up_and_merge(driver: Driver) -> None:
    """Readings are still being packed at the backup, so the restore finds them in another form."""
    driver.configure(keep_bytes=None, keep_bytes_by_kind={})  # or deleted readings could return
    file = driver.cluster.folder / "store.backup"
    for command in (("backup", file), ("restore", file, "--merge")):
        with ThreadPoolExecutor(1) as administrator:
            running = administrator.submit(driver.cluster.command, "kv", *command)
            send_readings(driver)
            running.result()


def crash_while_packing(driver: Driver) -> None:
    """Turn packing on. A gateway dies within its transaction, and all machines while the others pack."""
    driver.configure(pack=False)
    rows, messages = _history(driver, "flow", 30), driver.messages.readings("flow")
    driver.import_rows(rows, "--allow-deletions")
    for message in messages:
        driver.send(message)
    driver.cluster.crash_file.touch()
    driver.configure(pack=True, wait=False)
    until(lambda: not driver.cluster.crash_file.exists())
    for host in driver.cluster.running:
        driver.cluster.kill(host)
    driver.cluster.start_all()
    for message in messages:
        driver.send(message)


def _kill_while_sending(driver: Driver) -> str:
    """Kill a machine at its first answer to a burst, and return it. Half of the senders then retry."""
    driver.cluster.start_all()
    host = driver.rng.choice(HOSTS)
    messages = [*driver.messages.readings(), *driver.messages.readings()]
    messages += [
        driver.messages.picture(200_000),
        driver.messages.picture(200_000),
        driver.messages.invalid(),
    ]
    with ThreadPoolExecutor(len(messages)) as senders:
        attempts = [
            senders.submit(driver.attempt, message, driver.rng.choice(STREAM_PROTOCOLS), host)
            for message in messages
        ]
        wait(attempts, return_when=FIRST_COMPLETED)
        driver.cluster.kill(host)
    for attempt in attempts:
        attempt.result()
    for message in driver.rng.sample(messages, len(messages) // 2):
        driver.send(message)
    return host


def _set_clocks(driver: Driver, hosts: Sequence[str], error_s: int, *, restart: bool) -> None:
    """Set the clocks. Then a lock must expire, and a sweep must delete only what exceeds a size."""
    cluster, messages = driver.cluster, driver.messages
    print(f"  the clocks of {hosts} are off by {error_s} s, {restart=}")
    for host in hosts:
        if restart:
            cluster.kill(host)
        cluster.set_clock(host, error_s)
    cluster.start_all()
    assert cluster.execute(b"SET", b"lock", b"1", b"NX", b"PX", b"200")
    for kind in ["frost"] + ["tide"] * (TIDE_BYTES // KEY_BYTES_MIN + 1):
        message = messages.reading(messages.number(kind), t_event=messages.past_s() - BEHIND_S)
        driver.send(message, host=hosts[0])
    until(lambda: cluster.execute(b"GET", b"lock") is None, 0.2)
    driver.check_stored()


def _exceed(driver: Driver, limit_bytes: int) -> None:
    """Send more than the limit through one gateway, out of the order of the event times."""
    host = driver.any_host()
    for _ in range(5):
        picture = driver.messages.picture(limit_bytes * 2 // 9, driver.messages.past_s())
        driver.send(picture, driver.rng.choice(STREAM_PROTOCOLS), host)


def _history(driver: Driver, kind: str, length: int) -> list[Row]:
    last_s = driver.messages.past_s()
    return [Row(driver.messages.number(kind), last_s - 3600 * hours) for hours in range(length)]
