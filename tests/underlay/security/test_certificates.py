"""Issuing and checking certificates."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from tests.underlay.security.authorities import issued
from underlay.errors import InputError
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
