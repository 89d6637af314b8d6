"""A test is skipped only for what the machine really lacks."""

from types import SimpleNamespace

import pytest

from tests.conftest import missing_programs


@pytest.mark.needs("mosquitto")
@pytest.mark.needs("apt-get")
def test_a_program_that_debian_keeps_off_a_users_path_is_not_missing(monkeypatch):
    monkeypatch.setenv("PATH", "/usr/local/bin:/usr/bin:/bin")
    marks = [pytest.mark.needs("mosquitto"), pytest.mark.needs("no-such-program")]
    item = SimpleNamespace(iter_markers=lambda _: marks)
    assert list(missing_programs(item)) == ["no-such-program"]
