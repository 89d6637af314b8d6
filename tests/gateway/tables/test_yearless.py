"""The check of times without a year finds dates that start again, without parsing every row."""

from datetime import UTC, datetime, timedelta
from unittest.mock import Mock

import pytest

from gateway.tables.layout import Field, Layout
from gateway.tables.parsing import patterns, undated

NEW_YEAR = datetime(2024, 1, 1, tzinfo=UTC)
SYSLOG = "%b %d %H:%M:%S"
PATTERNS = [SYSLOG, "%H:%M %d.%m.", "%m:%d %H:%M", "%X %j", "%d.%m. %Hh%M", "%H:%M%z %b %d"]


def warnings_of(tmp_path, form, rows):
    path = tmp_path / "log.csv"
    path.write_text("".join(f"{device},{cell},5\n" for device, cell in rows))
    layout = Layout(names=tuple("dtv"), device=0, time=(1,), fields=(Field("value", 2),), time_format=form)
    return [warning.code for warning in undated.checked_year(path, layout).diagnostics]


def around_new_year(pattern):
    """Four hours with a row every minute."""
    return [("oak", f"{NEW_YEAR + timedelta(minutes=n):{pattern}}") for n in range(-120, 120)]


@pytest.mark.parametrize("pattern", PATTERNS)
@pytest.mark.parametrize(("month", "expected"), [("2023-12", []), ("2023-01", ["year-guessed"])])
def test_dates_start_again_only_with_a_wrong_first_month(tmp_path, pattern, month, expected):
    assert warnings_of(tmp_path, f"{pattern} from {month}", around_new_year(pattern)) == expected


@pytest.mark.parametrize(
    ("last_row", "expected"),
    [
        pytest.param(("oak", "Oct 28 10:00:00"), [], id="300 days"),
        pytest.param(("oak", "Oct 28 10:00:01"), ["year-guessed"], id="a second more"),
        pytest.param(("ash", "Dec 31 10:00:00"), [], id="another device"),
    ],
)
def test_a_jump_is_over_300_days_within_one_series(tmp_path, last_row, expected):
    rows = [("oak", "Jan 01 10:00:00"), ("elm", "Jun 01 10:00:00"), ("oak", "Jun 01 1"), last_row]
    assert warnings_of(tmp_path, f"{SYSLOG} from 2023-01", rows) == expected


def test_the_check_parses_one_time_for_each_hour(tmp_path, monkeypatch):
    monkeypatch.setattr(patterns, "datetime", Mock(wraps=datetime))
    assert not warnings_of(tmp_path, f"{SYSLOG} from 2024-01", around_new_year(SYSLOG)[120:])
    assert patterns.datetime.strptime.call_count == 2
