"""A route with `on_change` reports each beginning and each end of its condition once."""

from __future__ import annotations

from random import Random

import pytest
from msgspec.structs import replace

from gateway.delivery.condition_changes import MARK_EXPIRY_S, forget_conditions
from gateway.delivery.routing.config import Routing
from gateway.delivery.routing.routes import Condition, Route
from gateway.delivery.routing.targets import Webhook
from gateway.storage.import_records.readings import Import, Imported
from tests.gateway.alert_site import Site
from tests.gateway.scene import ToGateway
from underlay.errors import InputError
from underlay.faults import Crash, Restart

CRASH_S_MAX = 0.03
"""About the time from a reading's arrival until its change is spooled."""
HOT = Route("phone", where={"celsius": Condition(above=30)}, on_change=True)


def site_of(*gateways, routes=(HOT,), seed=1):
    return Site(*gateways, report_silence=False, routes=routes, seed=seed)


def alert(value, device="nest"):
    return f"{device}: temperature {value} (alert: celsius above 30)"


def resolved(value):
    return f"nest: temperature {value} (resolved: celsius above 30)"


def test_a_hot_spell_is_two_messages_even_within_one_batch():
    site = site_of("a")
    site.offer("a", *(site.reading(value) for value in (20, *range(31, 400), 29, 28, 35)), for_s=3)
    assert site.texts == [alert(31), resolved(29), alert(35)]


def test_each_device_and_kind_has_its_own_state():
    site = site_of("a", routes=(replace(HOT, where={"value": Condition(above=30)}),))
    site.send(value=31)
    site.send(value=20, device="pond")
    site.offer("a", replace(site.reading(20), kind="level"))
    site.send(value=32)
    site.send(value=33, device="pond")
    assert [text.partition(" (")[0] for text in site.texts] == [
        "nest: temperature 31",
        "pond: temperature 33",
    ]


def test_each_condition_has_its_own_state():
    site = site_of("a", routes=(HOT, replace(HOT, where={"celsius": Condition(above=40)})))
    for value in (45, 35, 36):
        site.send(value=value)
    assert sorted(site.texts) == [
        "nest: temperature 35 (resolved: celsius above 40)",
        alert(45),
        "nest: temperature 45 (alert: celsius above 40)",
    ]


@pytest.mark.parametrize("value", [None, {"value": "ERR"}, {"celsius": None}, [1]])
def test_a_failed_reading_changes_nothing(value):
    site = site_of("a")
    for sent in (31, value, 32):
        site.send(value=sent)
    assert [text for text in site.texts if "cannot judge" not in text] == [alert(31)]


def test_the_state_is_shared_by_gateways_and_survives_restarts():
    site = site_of("a", "b", "c")
    site.send("a", 31)
    site.send("b", 32)
    site.restart("a", "b", "c")
    site.send("c", 33)
    site.send("b", 20)
    site.send("a", 21)
    assert site.texts == [alert(31), resolved(20)]


def test_retries_and_late_or_imported_readings_change_nothing():
    site = site_of("a", "b")
    late = site.reading(20)
    site.run(1)
    hot = site.send("a", 31)
    site.offer("b", late)
    site.world.inject("a/endpoint", ToGateway(Import(0, (Imported(site.reading(10)),))))
    site.run(1)
    site.send("a", 32)
    assert site.texts == [alert(31)]

    cool = site.send("a", 20)
    site.restart("a")
    for gateway in "ab":
        site.offer(gateway, hot, cool, hot)
    assert site.texts == [alert(31), resolved(20)]


def test_readings_of_one_second_count_in_order_but_their_retries_do_not():
    site = site_of("a", "b")
    readings = [site.reading(value) for value in (31, 20)]
    for gateway in "ab":
        site.offer(gateway, *readings)
    assert site.texts == [alert(31), resolved(20)]


def test_a_reading_from_the_future_does_not_make_the_others_late(monkeypatch):
    site = site_of("a")
    monkeypatch.setattr("gateway.observations.times.UNIX_S_MIN", 0.0)
    site.run(100)
    site.offer("a", replace(site.reading(20), t_event=site.world.now + 36_000))
    site.send(value=31)
    assert site.texts == [alert(31)]


@pytest.mark.parametrize("seed", range(2))
def test_a_crash_at_any_moment_neither_loses_nor_repeats_a_change(seed):
    rng, site = Random(seed), site_of("a", "b", seed=seed)
    values = [31 + n if n % 2 == 0 else -n for n in range(30)]
    for value in values:
        first, second = rng.sample("ab", 2)
        reading = site.reading(value)
        # The webhook is down until the crash, because a message whose answer is lost may be repeated.
        site.outcome = "again"
        site.offer(first, reading, for_s=rng.uniform(0, CRASH_S_MAX))
        site.world.apply(Crash(first))
        site.offer(second, reading)
        site.world.apply(Restart(first))
        site.outcome = "written"
        site.run(3)
    assert site.texts == [alert(value) if value > 30 else resolved(value) for value in values]
    assert not any(
        key.startswith(b"n:judged") for name in "ab" for key in site.world.durable(f"{name}/gateway")
    )


def test_a_change_is_reported_after_an_outage_of_the_store():
    site = site_of("a")
    site.offer("a", site.reading(31), for_s=0.0001)
    site.restart("store", down_s=40)
    site.run(20)
    assert site.texts == [alert(31)]


def test_reordered_routes_keep_their_state_and_an_edited_condition_starts_afresh():
    site = site_of("a")
    site.send(value=45)
    warm = replace(HOT, where={"celsius": Condition(above=25)})
    site.routing = replace(site.routing, route=(warm, HOT))
    site.restart("a")
    site.send(value=46)
    assert site.texts == [alert(45), "nest: temperature 46 (alert: celsius above 25)"]


@pytest.mark.parametrize(("last_ms", "texts"), [(1, [alert(31)]), (10**9, [alert(31), alert(32)])])
def test_deleting_the_newest_reading_resets_the_state(last_ms, texts):
    site = site_of("a")
    site.send(value=31)
    (key,) = site.do(b"BH.RANGE", b"alert:{nest}:", b"alert:{nest};", b"9")[1]
    assert 0 < site.do(b"TTL", key) <= MARK_EXPIRY_S
    script, result = forget_conditions("nest", "temperature", 0, last_ms), None
    with pytest.raises(StopIteration):  # noqa: PT012
        while True:
            result = site.do(*script.send(result)[0])
    site.send(value=32)
    assert site.texts == texts


@pytest.mark.parametrize(
    ("route", "problem"),
    [(replace(HOT, to="store"), "only to webhooks"), (replace(HOT, where={}), "condition")],
)
def test_it_needs_a_webhook_and_a_condition(route, problem):
    with pytest.raises(InputError, match=problem) as refusal:
        Routing((route,), {"phone": Webhook("http://127.0.0.1/")}).check("gateway")
    assert refusal.value.key == "gateway.route[0].on_change"


def test_two_gateways_that_find_a_change_at_once_report_it_once():
    site = site_of("a", "b")
    for value in (31, 20):
        site.offer("a", site.reading(value), for_s=0.0)
        site.offer("b", site.reading(value))
    assert site.texts == [alert(31), resolved(20)]


def test_applied_readings_make_room_in_the_queue(monkeypatch):
    monkeypatch.setattr("gateway.delivery.condition_changes.QUEUED_MAX", 2)
    site = site_of("a")
    for value in (20, 21, 22, 31):
        site.send(value=value)
    assert site.texts == [alert(31)]


def test_a_queued_change_is_reported_although_its_route_was_renamed():
    site = site_of("a")
    site.world.apply(Crash("store"))
    site.offer("a", site.reading(31))
    site.routing = replace(site.routing, route=(replace(HOT, name="hot"),))
    site.restart("a")
    site.world.apply(Restart("store"))
    site.run(10)
    assert site.texts == [alert(31)]
