"""Birdhouse's own getters are told from a user's functions, which may read any column."""

import pytest

from gateway.mapreduce import Mean, Observations
from gateway.mapreduce.model.getters import has_code


def site(record):
    return record.fields["site"]


@pytest.mark.parametrize(
    ("key", "expected"), [(["device"], False), (["device", "kind"], False), (["device", site], True)]
)
def test_only_the_users_keys_are_user_code(key, expected):
    light, rain = (Observations(kind).key(*key) for kind in ("light", "rain"))
    for job in (light.aggregate(mean=Mean()), light.join(rain)):
        assert has_code(job.does) == expected
