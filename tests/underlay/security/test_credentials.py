"""Token files, and the owner rule."""

import os
import socket

import pytest

from tests.underlay.security.ports import IP
from underlay.errors import InputError
from underlay.kernel.users import NOBODY
from underlay.security.credentials import Credentials, Role
from underlay.security.owner import from_owner


def test_tokens_are_private_and_kept(tmp_path):
    folder = tmp_path / "tokens"
    credentials = Credentials.create(folder)
    assert [path.stat().st_mode & 0o777 for path in (folder, *folder.iterdir())] == [
        0o700,
        0o600,
        0o600,
        0o600,
    ]
    assert Credentials.create(folder) == credentials
    for role, token in credentials.tokens.items():
        assert credentials.role_of(token.encode()) is role
        assert credentials.role_of(token[:-1].encode()) is None
        assert token not in repr(credentials)


@pytest.mark.parametrize("content", ["", "short", "{}", "{}\nsecond-line"])
def test_a_weak_or_shared_token_is_refused(tmp_path, content):
    token = Credentials.create(tmp_path).tokens[Role.INGEST]
    (tmp_path / "admin.token").write_text(content.format(token))
    with pytest.raises(InputError, match=r"admin\.token") as raised:
        Credentials.load(tmp_path)
    assert token not in str(raised.value)


@pytest.mark.root
@pytest.mark.parametrize("uid", [0, NOBODY.uid])
def test_the_kernel_identifies_the_owner(uid, monkeypatch):
    with socket.create_server((IP, 0)) as server, socket.socket() as client:
        os.fchown(client.fileno(), uid, -1)
        client.connect(server.getsockname())
        ends = client.getsockname(), server.getsockname()
        assert from_owner(*ends) == (uid == 0)
        with monkeypatch.context() as other_system:
            other_system.setattr("underlay.security.owner.LINUX", False)
            assert not from_owner(*ends)
        client.close()
        assert not from_owner(*ends)
