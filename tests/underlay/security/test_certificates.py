"""Issuing and checking certificates."""

from __future__ import annotations

from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from tests.underlay.security.authorities import issued
from underlay.errors import InputError
from underlay.security import certificates
from underlay.security.certificates import check


def test_a_new_identity_is_valid_and_private(tmp_path):
    identity = issued(tmp_path / "cluster", "a")
    check(identity, "a")
    modes = {(path.is_dir(), path.stat().st_mode & 0o777) for path in tmp_path.rglob("*")}
    assert modes == {(True, 0o700), (False, 0o600)}


@pytest.mark.parametrize(
    ("spoil", "problem"),
    [
        (lambda _, folder: issued(folder, "a", days=-1), "host.pem: the certificate expired on"),
        (lambda _, folder: issued(folder, "b"), "belongs to 'b', not to 'a'"),
        (lambda good, folder: replace(good, ca=issued(folder / "other", "a").ca), "another cluster"),
        (lambda good, folder: replace(good, key=issued(folder, "b").key), "host.key: the key does not match"),
        (lambda good, folder: replace(good, key=folder / "none"), "none: cannot read the key"),
        (lambda good, folder: replace(good, ca=folder / "none"), "none: cannot read the certificate"),
        (lambda good, _: replace(good, key=good.ca), "not an unencrypted private key"),
        (lambda good, _: replace(good, certificate=good.key), "not a certificate"),
    ],
)
def test_an_unusable_identity_is_an_input_error(tmp_path, spoil, problem):
    identity = spoil(issued(tmp_path, "a"), tmp_path)
    with pytest.raises(InputError, match=problem):
        check(identity, "a")


def set_year(monkeypatch, year):
    now = datetime(year, 1, 1, tzinfo=UTC)
    monkeypatch.setattr(certificates, "datetime", SimpleNamespace(now=lambda _: now))
    return now


@pytest.mark.parametrize("wrong_year", [1970, 2016, 2040, 2099])
def test_an_identity_from_a_wrong_year_is_valid_before_and_after_the_correction(
    tmp_path, monkeypatch, wrong_year
):
    set_year(monkeypatch, wrong_year)
    identity = issued(tmp_path, "a", days=certificates.HOST_DAYS)
    check(identity)
    set_year(monkeypatch, 2027)
    check(identity)


@pytest.mark.parametrize("wrong_year", [1970, 2099])
def test_a_renewal_repairs_an_authority_that_is_valid_only_from_a_wrong_year(
    tmp_path, monkeypatch, wrong_year
):
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr(certificates, "_EARLIEST_TRUE_TIME", set_year(earlier_release, wrong_year))
        identity = issued(tmp_path, "a")
    set_year(monkeypatch, 2027)
    with pytest.raises(InputError, match=r"ca\.pem"):
        check(identity)
    check(issued(tmp_path, "a"))


def test_a_renewal_in_a_wrong_year_shuts_out_nobody(tmp_path, monkeypatch):
    set_year(monkeypatch, 2027)
    old = issued(tmp_path, "a")
    set_year(monkeypatch, 1970)
    with pytest.raises(InputError, match="correct this machine's clock"):
        issued(tmp_path, "a")
    set_year(monkeypatch, 2099)
    new = issued(tmp_path, "b")
    set_year(monkeypatch, 2027)
    check(replace(old, ca=new.ca))
    check(replace(new, ca=old.ca))
