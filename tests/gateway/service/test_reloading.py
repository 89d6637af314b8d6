"""No bad file keeps a running machine from adopting a revocation."""

import shutil
import socket

import pytest

from gateway.cluster.config import FILE, load, read_text
from gateway.cluster.folder import open_machine, save_text
from gateway.cluster.text import with_value
from gateway.service.cluster_revocation import begin
from gateway.service.options import Options
from gateway.service.reloading import SettingsReader
from tests.gateway.service.administration import admin_token, create, deliver, tokens
from tests.underlay.security.ports import access_in
from underlay.errors import InputError
from underlay.security.credentials import Role


class Revoked:
    """Host `a` has received the revocation of `c`. It started without a stamp, like a folder of 0.3.0."""

    def __init__(self, base):
        self.admin = create(base / "admin", "abc")
        self.folder = deliver(self.admin, "a", "stamp.json")
        self.old_text, self.old_tokens = read_text(self.folder), tokens(self.folder)
        own = access_in(self.folder / "own").identity
        machine = open_machine(self.folder, "a")
        with machine.claim():
            self.reader = SettingsReader(machine, Options(certificate=(own.certificate, own.key)))
        begin(self.admin, ["c"])
        deliver(self.admin, "a")

    def assert_in_force(self, *rejected):
        settings = self.reader.read()
        credentials = settings.machine.credentials
        assert tuple(settings.rejected) == rejected
        assert settings.machine.cluster.certificate_names["c"] == "c#2"
        assert not self.old_tokens & set(credentials.tokens.values())
        assert credentials.role_of(admin_token(self.admin).encode()) is Role.ADMIN


@pytest.fixture
def revoked(tmp_path):
    return Revoked(tmp_path)


@pytest.mark.parametrize(
    ("file", "setting"),
    [
        (FILE, FILE),
        ("tokens/read.token", "read.token"),
        ("own/host.pem", "--tls-cert"),
        ("own/host.key", "--tls-cert"),
        ("host.key", "host.pem"),
        ("ca.pem", "host.pem"),
    ],
)
def test_a_damaged_or_missing_file(revoked, file, setting):
    path = revoked.folder / file
    content = path.read_bytes()
    path.write_bytes(b"[\xff")
    revoked.assert_in_force(setting)
    path.unlink()
    revoked.assert_in_force(setting)
    path.write_bytes(content)
    revoked.assert_in_force()


@pytest.mark.parametrize(
    ("ingest", "shared_token", "plain_text"),
    [
        pytest.param(b"plain_text = true\nsilent_after = 600", True, True, id="nothing is withdrawn"),
        pytest.param(
            b"plain_text = true\nshared_token = false\nsilent_after = 6", False, True, id="unknown key"
        ),
        pytest.param(b"plain_text = true\nshared_token = false\n[oops", False, True, id="not TOML"),
        pytest.param(b"plain_text = true\nshared_token = false\n\xff\x00", False, True, id="not UTF-8"),
        pytest.param(b"plain_text = true\nshared-token = False", False, True, id="the setting itself"),
        pytest.param(b"plain_text = false\n# shared_token = false\n[oops", True, False, id="turned off"),
        pytest.param(b"# plain_text = true\n[oops", True, False, id="commented out"),
    ],
)
def test_a_rejected_file_still_withdraws_access(revoked, ingest, shared_token, plain_text):
    def access_with(lines):
        (revoked.folder / FILE).write_bytes(text + b"\n[ingest]\n" + lines)
        machine = revoked.reader.read().machine
        return Role.INGEST in machine.credentials.tokens, machine.cluster.ingest.plain_text

    text = (revoked.folder / FILE).read_bytes()
    assert access_with(b"plain_text = true") == (True, True)
    assert access_with(ingest) == (shared_token, plain_text)
    revoked.assert_in_force(FILE)
    assert access_with(b"plain_text = true\nshared_token = true\n[oops") == (shared_token, plain_text)
    assert access_with(b"plain_text = true") == (True, True)


def test_a_damaged_stamp(revoked):
    (revoked.folder / "stamp.json").write_text("{")
    revoked.assert_in_force(FILE)


@pytest.mark.linux
def test_a_port_that_is_taken_for_a_while(revoked):
    with socket.create_server((load(revoked.folder).hosts["a"].address, 0)) as other:
        text = with_value(read_text(revoked.folder), "ports", "http", other.getsockname()[1])
        save_text(revoked.folder, text)
        revoked.assert_in_force(FILE)
    revoked.assert_in_force()


def test_an_older_cluster_file_is_refused_also_at_the_next_start(revoked):
    save_text(revoked.folder, revoked.old_text)
    revoked.assert_in_force(FILE)
    with pytest.raises(InputError, match="before the replacement of c"):
        open_machine(revoked.folder, "a")


def test_the_keys_of_another_cluster_are_not_adopted(revoked, tmp_path):
    shutil.copytree(create(tmp_path / "other", "abc") / "a", revoked.folder, dirs_exist_ok=True)
    assert set(revoked.reader.read().rejected) == {FILE, "host.pem"}
