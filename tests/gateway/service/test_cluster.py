"""The cluster file and the folders made from it."""

import errno
import shutil

import pytest
from cryptography import x509

from gateway.cluster.config import FILE, Host, load, parse
from gateway.cluster.folder import ensure_local, identity_in, open_machine
from gateway.cluster.text import with_value
from gateway.service import cluster_admin
from gateway.service.announcement import announcement
from gateway.service.options import Options
from gateway.service.serving import serve
from underlay.errors import InputError
from underlay.security.certificates import Authority

HOSTS = {name: Host(f"10.0.0.{number}") for number, name in enumerate("abc", 1)}


def files(folder):
    return {path: path.is_file() and path.read_bytes() for path in folder.rglob("*")}


def edit(folder, old, new):
    (folder / FILE).write_text((folder / FILE).read_text().replace(old, new, 1))


@pytest.fixture
def admin(tmp_path):
    cluster_admin.create(tmp_path / "admin", HOSTS)
    return tmp_path / "admin"


@pytest.fixture
def machine(admin, tmp_path):
    folder = shutil.copytree(admin / "a", tmp_path / "a")
    with open_machine(folder, "a").claim():
        return folder


def test_secrets_are_private_and_the_authority_stays_with_the_administrator(admin):
    assert list(admin.rglob("ca.key")) == [admin / "ca.key"]
    for path in (*admin.rglob("*.key"), *admin.rglob("*.token")):
        assert (path.stat().st_mode & 0o777, path.parent.stat().st_mode & 0o777) == (0o600, 0o700)


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("address", "adress", "hosts.a: .*did you mean 'address'"),
        ("10.0.0.2", "10.0.0.1", "hosts.b.address: a already has"),
        ("10.0.0.2", "10.0.0.2:80", "hosts.b.address: .*without a port"),
        ("10.0.0.2", "0.0.0.0", "not the IPv4 address of a machine"),
        ("10.0.0.2", "127.0.0.1", "cannot reach"),
        ("hosts.b", 'hosts."../b"', "not a valid host name"),
        ("hosts.b", "hosts.a-gateway", "reserved"),
        ("hosts.b", "hosts.d", "created with hosts = a, b, c"),
        ("[]", '["https://a"]', "hosts.a.names"),
        ("= 8080", "= 7150", "ports.http: 7150 collides with ports.nodes"),
        ("= 7100", "= 65500", "at most 65436"),
        ("= 8080", '= "8080"', "ports.http: expected `int`"),
        ("= 8080", "=\xa08080", r"invalid TOML.*http =\\xa08080"),
        ("replicas = 3", "replicas = 5", "more replicas than hosts"),
        ("groups = 3", "groups = 4", "created with storage.groups = 3"),
        ("[ports]", '[[gateway.route]]\nto = "stor"\n[ports]', "did you mean 'store'"),
    ],
)
def test_a_bad_file_is_refused_without_changes(admin, old, new, message):
    edit(admin, old, new)
    before = files(admin)
    with pytest.raises(InputError, match=message):
        cluster_admin.update(admin)
    assert files(admin) == before


def test_encoding_and_order_of_hosts_do_not_change_the_layout(admin):
    before = load(admin)
    head, *hosts = (admin / FILE).read_text().split("[hosts.")
    (admin / FILE).write_text("[hosts.".join([head, *reversed(hosts)]), "utf-16", newline="\r\n")
    assert (load(admin).tier, load(admin).gateways) == (before.tier, before.gateways)


@pytest.mark.parametrize(
    "hosts",
    [
        '[hosts.a]\naddress = "10.0.0.1"\n[hosts."b"]  # roof\naddress = "10.0.0.2"',
        "[hosts]\na = {address = '10.0.0.1'}\nb = { address = '10.0.0.2' }  # roof",
    ],
)
def test_setting_a_value_keeps_comments_and_other_hosts(hosts):
    text = with_value(f'id = "x"\nstorage.replicas = 1\n{hosts}', "hosts.b", "generation", 2)
    text = with_value(text, "hosts.b", "address", "10.0.0.9")
    assert parse(text).hosts == {"a": HOSTS["a"], "b": Host("10.0.0.9", generation=2)}
    assert "# roof" in text


@pytest.mark.parametrize(
    ("source", "message"),
    [("other/a", "belongs to cluster"), ("admin/b", "data of a, not of b"), ("admin/a", "starts empty")],
)
def test_foreign_data_is_refused_without_changes(admin, machine, tmp_path, source, message):
    cluster_admin.create(tmp_path / "other", HOSTS)
    edit(admin, "generation = 1", "generation = 2")
    cluster_admin.update(admin)
    shutil.copytree(tmp_path / source, machine, dirs_exist_ok=True)
    before = files(machine)
    with pytest.raises(InputError, match=message):
        open_machine(machine, source[-1])
    assert files(machine) == before


def test_an_older_file_cannot_readmit_a_replaced_machine(admin):
    edit(admin, "generation = 1", "generation = 2")
    cluster_admin.update(admin)
    edit(admin, "generation = 2", "generation = 1")
    with pytest.raises(InputError, match="before the replacement of a"):
        cluster_admin.update(admin)


def test_data_never_gets_into_the_folders_that_are_copied(admin):
    for folder in (admin, admin / "a"):
        with pytest.raises(InputError, match="serve the copy"):
            open_machine(folder, "a")


def test_update_issues_only_the_certificates_that_changed(admin):
    before = files(admin)
    edit(admin, "[]", '["a.example.org"]')
    cluster_admin.update(admin)
    certificate = x509.load_pem_x509_certificate((admin / "a/host.pem").read_bytes())
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert names.get_values_for_type(x509.DNSName) == ["10.0.0.1", "a.example.org"]
    assert files(admin)[admin / "b/host.pem"] == before[admin / "b/host.pem"]


@pytest.mark.parametrize("tokens", [False, True])
def test_renewal_replaces_keys_and_keeps_the_authority(admin, machine, tokens):
    before = files(machine)
    cluster_admin.renew(admin, tokens=tokens)
    shutil.copytree(admin / "a", machine, dirs_exist_ok=True)
    open_machine(machine, "a")
    changed = {path.stem for path, content in files(machine).items() if content != before[path]}
    assert changed == ({"host", "ingest", "read", "admin"} if tokens else {"host"})


def test_a_local_service_renews_its_certificate_and_saves_its_ports(tmp_path):
    ensure_local(tmp_path, http=20000, redis=20003)
    Authority(tmp_path / "ca.pem", tmp_path / "ca.key").issue(identity_in(tmp_path), "localhost", days=-1)
    ensure_local(tmp_path, http=21000, redis=None)
    ports = open_machine(tmp_path).cluster.ports
    assert (ports.http, ports.redis) == (21000, 20003)


@pytest.mark.parametrize("first", [None, True, False])
def test_a_local_service_remembers_packing_and_keeps_other_settings(tmp_path, first):
    ensure_local(tmp_path, pack=first)
    assert load(tmp_path).storage.pack == bool(first)
    edit(tmp_path, "[ports]", "[storage.kinds.backpack]\nkeep_days = 1\n[ports]")
    for given, expected in ((True, True), (None, True), (False, False), (None, False)):
        ensure_local(tmp_path, pack=given)
        machine = open_machine(tmp_path)
        assert machine.cluster.storage.pack == expected
        assert machine.cluster.storage.kinds["backpack"].keep_days == 1
        text = announcement(machine, Options(), {})
        assert (" packed\n" in text) == expected
        assert text.endswith("kinds.backpack.keep_days = 1 day")


def test_packing_is_set_for_a_whole_cluster(machine, tmp_path):
    with pytest.raises(InputError, match="set `pack = true` under"):
        serve(machine, host="a", pack=True)
    assert "pack" not in (machine / FILE).read_text()
    cluster_admin.create(tmp_path / "packed", HOSTS, pack=True)
    assert all(load(tmp_path / "packed" / host).storage.pack for host in HOSTS)


def test_a_failed_creation_changes_nothing(admin, tmp_path, monkeypatch):
    def full(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(cluster_admin, "write_stamp", full)
    (tmp_path / "empty").mkdir()
    before = files(tmp_path)
    for name, message in (("admin", "not empty"), ("empty", "No space"), ("new", "No space")):
        with pytest.raises(InputError, match=message):
            cluster_admin.create(tmp_path / name, HOSTS)
    assert files(tmp_path) == before
