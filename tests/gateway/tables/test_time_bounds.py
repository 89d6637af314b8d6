"""A mistyped bound gives the date that was meant or an error, and never selects everything."""

from datetime import UTC, datetime
from math import inf, nan

import pytest

from gateway.times import parse_bound, parse_deletion_bound, parse_iso

NOON_S = datetime(2020, 1, 1, 12, tzinfo=UTC).timestamp()
NOW_S = datetime(2026, 6, 1, tzinfo=UTC).timestamp()

UNCLEAR = [
    "06.2010",
    "6.2010",
    "2010.06",
    *("2020", "202001", "200101", "2020010112", " 202001"),
    *("20200231", "20201301", "31012020", "01312020", "01/02/2020", "1.2.2020", "2020-13-01", "2020-01"),
    *("20201301120000", "202001011260", "200101120000", "260101120000", "20200101120000123"),
    *("1577880000000", "1577880000000000", "nan", "", " "),
]
ONLY_NUMBERS = [
    "5",
    "14",
    "1.2",
    "2020.01",
    "310120",
    "-7",
    "2701011200",
    "9999999999",
    "inf",
    "-inf",
    "1e12",
]


@pytest.mark.parametrize("name", ["since", "until"])
@pytest.mark.parametrize(
    "text", ["20200101120000", "202001011200", "20200101T1200", "2020-01-01 13:00+01:00", "1577880000"]
)
def test_a_clear_bound_is_that_time(name, text):
    assert parse_bound(name, text) == parse_deletion_bound(name, text, NOW_S) == NOON_S


def test_a_compact_time_is_in_the_given_zone():
    assert parse_bound("until", "202001011300", "Europe/Berlin") == NOON_S


@pytest.mark.parametrize("name", ["since", "until"])
@pytest.mark.parametrize("text", [*UNCLEAR, nan])
def test_jobs_and_reads_refuse_an_unclear_bound(name, text):
    with pytest.raises(ValueError, match=f"^{name}: "):
        parse_bound(name, text)


@pytest.mark.parametrize("name", ["since", "until"])
@pytest.mark.parametrize("text", UNCLEAR + ONLY_NUMBERS)
def test_deletion_also_refuses_a_number_that_is_no_recent_time(name, text):
    with pytest.raises(ValueError, match=f"^{name}: "):
        parse_deletion_bound(name, text, NOW_S)


def test_deletion_takes_any_time_as_a_date():
    assert parse_deletion_bound("until", "1970-01-02", NOW_S) == 86_400
    assert parse_deletion_bound("since", "20400101", NOW_S) == 2_208_988_800


@pytest.mark.parametrize("text", ["inf", "1e12", "99999999999", "9999-12-31", "253402300799", str(2**63 - 1)])
def test_a_job_may_run_for_ever(text):
    assert parse_bound("until", text) == inf


@pytest.mark.parametrize("text", ["120", "86400", "604800", "31536000", "2000000000", "202001.0"])
def test_a_job_takes_other_numbers_as_seconds(text):
    assert parse_bound("since", text) == float(text)


@pytest.mark.parametrize("date", ["2020-01-01", "20200101"])
@pytest.mark.parametrize(
    ("offset", "hours"), [("+02:00", 2), ("+0530", 5.5), ("+02", 2), ("-05:00", -5), ("Z", 0)]
)
def test_a_date_with_an_offset_is_midnight_at_that_offset(date, offset, hours):
    midnight_s = NOON_S - (12 + hours) * 3600
    assert parse_deletion_bound("until", date + offset, NOW_S) == midnight_s
    assert parse_bound("until", date + offset, zone="Asia/Tokyo") == midnight_s


def test_in_data_a_plus_begins_an_offset_and_a_hyphen_the_time_of_day():
    assert parse_iso("2020-01-01+02:00").isoformat() == "2020-01-01T00:00:00+02:00"
    assert parse_iso("2020-01-01-02:00").isoformat() == "2020-01-01T02:00:00"
