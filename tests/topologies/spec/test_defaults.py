"""The key `defaults`, which selects the defaults of a release."""

from typing import get_args

import msgspec
import pytest

from topologies.spec.defaults import DEFAULTS, Release
from topologies.spec.reader import parse_spec, to_toml

SPEC = 'links.radio.profile = "lte-m"\nsensor = [{ kind = "temperature", period_s = 60 }]'


def test_every_accepted_release_has_its_defaults():
    assert set(get_args(Release)) == set(DEFAULTS)


@pytest.mark.parametrize("release", ["0.7", "0.8"])
def test_a_release_that_changed_no_default_is_an_alias(release):
    alias = parse_spec(f'defaults = "{release}"\n{SPEC}')
    original = parse_spec(f'defaults = "0.6"\n{SPEC}')
    assert alias.release_defaults == original.release_defaults != DEFAULTS["0.9"]
    assert msgspec.structs.replace(alias, defaults="0.6") == original


@pytest.mark.parametrize("release", ["0.6", "0.7", "0.8"])
def test_a_stored_spec_keeps_its_release(release):
    stored = parse_spec(to_toml(parse_spec(SPEC, [("defaults", release)])))
    assert (stored.defaults, stored.release_defaults) == (release, DEFAULTS["0.6"])


@pytest.mark.parametrize("release", DEFAULTS)
def test_a_release_may_be_written_without_quotes(release):
    assert parse_spec(f"defaults = {release}\n{SPEC}").defaults == release
