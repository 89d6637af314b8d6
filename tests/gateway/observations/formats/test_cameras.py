"""The times of photographs, and bare texts."""

from datetime import datetime

import pytest
from msgspec.structs import replace

from gateway.delivery.undated import SharedDates, needs_shared_date
from gateway.observations.formats.decoder import Decoder
from gateway.observations.formats.malformed import Malformed
from gateway.observations.formats.source import Source
from tests.gateway.interleaving import Gateways
from tests.gateway.observations.formats.decoding import NOON, values
from tests.gateway.observations.formats.exif_pictures import taken_at
from underlay.errors import InputError

TOPIC, ARRIVAL, BERLIN = "birdhouse/nest/photograph", NOON + 600, {"timezone": "Europe/Berlin"}
AT_NOON = taken_at("2024:07:01 14:00:00", "+02:00")


def time_of(jpeg, arrival_s=ARRIVAL, **settings):
    sources = [Source("birdhouse/+/photograph", **settings)] if settings else []
    for source in sources:
        source.check("source")
    (picture,) = Decoder(sources).by_topic(TOPIC, jpeg, arrival_s, arrival_s)
    assert picture.payload == jpeg
    assert needs_shared_date(picture)
    return picture.t_event


@pytest.mark.parametrize(
    ("exif", "settings", "expected"),
    [
        (("2024:07:01 14:00:00", "+02:00"), {}, NOON),
        (("2024:07:01 08:30:00", "-03:30", "25", ">"), BERLIN, NOON + 0.25),
        (("2024:07:01 12:00:00",), {}, ARRIVAL),
        (("2024:07:01 14:00:00",), BERLIN, NOON),
        (("2024:07:01 14:00:00", "   :  "), BERLIN, NOON),
        (("2024:07:01 14:00:00", "+02:00"), {"time": "arrival"}, ARRIVAL),
        (("2024:07:01 15:00:00",), BERLIN, ARRIVAL),
        (("2024:01:01 01:00:00",), BERLIN, ARRIVAL),
        (("2024:01:01 01:00:00",), BERLIN | {"time": "exif"}, 1_704_067_200),
        (("2000:01:01 00:00:09",), BERLIN | {"time": "exif"}, ARRIVAL),
        (("0000:00:00 00:00:00",), BERLIN, ARRIVAL),
        (("0001:01:01 00:00:00",), BERLIN, ARRIVAL),
    ],
)
def test_exif_counts_if_it_is_plausible_and_its_zone_is_known(exif, settings, expected):
    assert time_of(taken_at(*exif), **settings) == expected


@pytest.mark.parametrize("offset", ["+02:00", "+01:00"])
def test_the_arrival_decides_in_a_repeated_hour(offset):
    time_s = datetime.fromisoformat(f"2024-10-27T02:30{offset}").timestamp()
    assert time_of(taken_at("2024:10:27 02:30:00"), time_s + 20, **BERLIN) == time_s


def test_a_damaged_header_never_costs_the_picture():
    for at in range(2, 150):
        for rest in (b"", b"\xff" + AT_NOON[at + 1 :], b"\0" + AT_NOON[at + 1 :]):
            assert time_of(AT_NOON[:at] + rest) in (NOON, ARRIVAL)


def test_an_unknown_choice_of_time_is_refused():
    with pytest.raises(InputError, match="a photograph has no fields"):
        time_of(AT_NOON, time="ts")


@pytest.mark.parametrize(
    ("stated", "expected"),
    [
        ("1704067200", 1_704_067_200),
        ("1704067200500", 1_704_067_200.5),
        ("2024-01-01T01:00:00+01:00", 1_704_067_200),
        ("2024-01-01T01:00:00 01:00", 1_704_067_200),
        ("12", NOON),
        ("2036-02-07T06:28:16Z", NOON),
        ("1970-01-01T00:00:12Z", NOON),
    ],
)
def test_a_stated_time_overrides_exif_unless_the_clock_was_never_set(stated, expected):
    assert Decoder().captured_at(stated, TOPIC, AT_NOON, ARRIVAL, ARRIVAL)[0].t_event == expected


@pytest.mark.parametrize("host_s", [50.0, NOON - 3 * 86_400, NOON - 3000 * 86_400])
def test_a_host_with_an_old_date_believes_a_stated_time(host_s):
    assert Decoder().captured_at(str(NOON + 5), TOPIC, AT_NOON, ARRIVAL, host_s)[0].t_event == NOON + 5


def test_an_experiment_ignores_a_stated_time_that_it_would_reject():
    assert Decoder().captured_at(str(NOON + 3 * 86_400), TOPIC, AT_NOON, 50.0, ARRIVAL)[0].t_event == NOON


@pytest.mark.parametrize(
    ("stated", "body"),
    [
        ("2024-01-01T01:00", b"\xff\xd8"),
        ("20240101053000", b"\xff\xd8"),
        ("noon", b"\xff\xd8"),
        ("1704067200", b"1"),
    ],
)
def test_a_stated_time_needs_a_zone_and_a_picture(stated, body):
    with pytest.raises(Malformed, match="captured_at"):
        Decoder().captured_at(stated, TOPIC, body, ARRIVAL, ARRIVAL)


@pytest.mark.parametrize("text", ["online", "robin", "great tit", "Grünfink"])
def test_a_short_text_is_a_reading(text):
    assert values("birdhouse/nest/seen", f"{text}\n".encode()) == {"nest seen": {"value": text}}


@pytest.mark.parametrize("body", [b"21,5", b"21 cm", b"level=3,5", b" ", b"a\xff", b"a\1", b"a" * 65])
def test_a_badly_written_number_or_binary_data_is_no_text(body):
    with pytest.raises(Malformed):
        values("birdhouse/nest/level", body)


def test_a_quantity_is_never_a_text():
    with pytest.raises(Malformed):
        values("birdhouse/nest/temperature", b"error")


def test_a_retry_that_gets_an_exif_time_is_not_dated_in_the_future():
    (dated,) = Decoder().by_topic(TOPIC, AT_NOON, ARRIVAL, ARRIVAL)
    gateways, agreed = Gateways(), []
    dates = SharedDates(gateways.tier, lambda _: None)
    for attempt in (replace(dated, t_event=ARRIVAL), dated):
        dates.agree(gateways, attempt, lambda _, picture: agreed.append((picture.t_event, picture.t_gen)))
        gateways.run()
    assert agreed == [(ARRIVAL, ARRIVAL)] * 2
