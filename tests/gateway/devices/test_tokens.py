"""How gateways store and follow the devices' tokens."""

import pytest

from gateway.devices.tokens import POLL_S, REREAD_S, TokenRequest
from gateway.messages import Answer
from gateway.node import Gateway
from tests.gateway.scripted_tier import ScriptedTier
from tests.scripted import ScriptedContext
from underlay.security.credentials import DeviceTokens, hash_token


class Host(ScriptedContext):
    def __init__(self, tier, **options):
        self.tier, self.tokens = tier, DeviceTokens()
        super().__init__(Gateway(tier.connect, tokens=self.tokens), "sink/gateway", **options)

    def begin(self, action, device, token=b""):
        self.tell(TokenRequest(1, action, device, hash_token(token)))

    def do(self, *request):
        self.begin(*request)
        self.tier.run()

    def follow(self, duration_s=POLL_S):
        self.tier.run()
        self.wait(duration_s)
        self.tier.run()

    def accepted(self):
        return [token for token in (b"a", b"b") if self.tokens.principal_of(token)]


@pytest.fixture
def host():
    host = Host(ScriptedTier())
    host.do("add", "cam1", b"a")
    return host


def test_another_gateway_follows_and_notifies_only_the_revoked_device(host):
    other, closed = Host(host.tier, seed=1), []
    host.do("add", "cam2", b"b")
    other.follow()
    with (
        other.tokens.watch(other.tokens.principal_of(b"a"), lambda: closed.append("a")),
        other.tokens.watch(other.tokens.principal_of(b"b"), lambda: closed.append("b")),
    ):
        host.do("revoke", "cam1")
        other.follow()
    assert host.accepted() == other.accepted() == [b"b"]
    assert closed == ["a"]


def test_an_idle_gateway_reads_one_key(host):
    host.wait(POLL_S)
    assert [command[0] for _, command, _ in host.tier.calls] == [b"GET"]
    host.tier.step()
    assert not host.tier.calls


def test_a_restart_without_the_store_keeps_tokens_and_revocations(host):
    host.do("revoke", "cam1")
    host.do("add", "cam1", b"b")
    restarted = Host(host.tier, store=host.store)
    restarted.begin("add", "cam2", b"a")
    host.tier.fail()
    assert restarted.accepted() == [b"b"]
    assert "does not answer" in str(restarted.take(Answer))


@pytest.mark.parametrize("order", [1, -1], ids=["old backup first", "new backup first"])
def test_merged_backups_bring_tokens_and_revive_none(host, order):
    old = host.tier.items()
    host.do("revoke", "cam1")
    host.do("add", "cam2", b"b")
    moved = Host(ScriptedTier())
    for backup in [old, host.tier.items()][::order]:
        for key, value in backup.items():
            moved.tier.do(b"SET", key, value, b"NX")
        moved.follow(REREAD_S + POLL_S)
        moved.follow()
    assert moved.accepted() == [b"b"]


@pytest.mark.parametrize("names", [("cam", "cam"), ("cam", "cam.left"), ("cam.left", "cam")])
def test_two_gateways_never_issue_tokens_for_one_name(names):
    tier = ScriptedTier()
    first, second = Host(tier), Host(tier, seed=1)
    first.begin("add", names[0], b"a")
    second.begin("add", names[1], b"b")
    tier.run()
    assert first.accepted() == second.accepted() == [b"a"]


def test_a_full_store_does_not_prevent_revocations(host):
    host.do("add", "cam2", b"b")
    for device, left in (("cam1", [b"b"]), ("cam2", [])):
        host.begin("revoke", device)
        host.tier.run(until=b"BH.EXEC")
        host.tier.fail("NOSPACE the disk is full")
        host.follow()
        assert host.accepted() == left


def merge_second_token(host):
    """Give cam1 the token `b` too, as the backup of another cluster does."""
    other = Host(ScriptedTier(), seed=1)
    other.do("add", "cam1", b"b")
    for key, value in other.tier.items().items():
        host.tier.do(b"SET", key, value, b"NX")
    host.follow(REREAD_S + POLL_S)
    host.follow()
    assert host.accepted() == [b"a", b"b"]


@pytest.mark.parametrize("is_full", [False, True])
def test_a_revocation_removes_every_token_of_the_device(host, is_full):
    merge_second_token(host)
    host.take(Answer)
    host.begin("revoke", "cam1")
    if is_full:
        host.tier.run(until=b"BH.EXEC")
        host.tier.fail("NOSPACE the disk is full")
    host.follow()
    assert host.accepted() == []
    (answer,) = host.take(Answer)
    assert ("revoke it again" in answer.problem) == is_full


def test_a_revocation_leaves_the_tokens_of_similar_names(host):
    host.do("add", "cam10", b"b")
    host.do("revoke", "cam1")
    assert host.accepted() == [b"b"]


def test_a_revocation_closes_every_connection_of_the_device(host):
    principal, closed = host.tokens.principal_of(b"a"), []
    with (
        host.tokens.watch(principal, lambda: closed.append(1)),
        host.tokens.watch(principal, lambda: closed.append(2)),
    ):
        host.do("revoke", "cam1")
    assert closed == [1, 2]


def test_a_restart_does_not_revive_the_last_token(host):
    host.do("revoke", "cam1")
    assert Host(host.tier, store=host.store).accepted() == []


def test_a_revocation_that_another_change_overtakes_is_repeated(host):
    host.begin("revoke", "cam1")
    host.tier.run(until=b"BH.EXEC")
    revocation = host.tier.calls.pop()
    Host(host.tier, seed=1).do("add", "cam2", b"b")
    host.tier.calls.append(revocation)
    host.tier.run()
    assert host.accepted() == [b"b"]


def test_each_request_is_answered_with_the_states_before_it(host):
    host.take(Answer)
    for request in (("add", "cam2", b"b"), ("revoke", "cam1"), ("revoke", "unknown"), ("list", "")):
        host.do(*request)
    assert [answer.body for answer in host.take(Answer)] == [
        {"cam1": "active"},
        {"cam1": "active", "cam2": "active"},
        {"cam1": "revoked", "cam2": "active"},
        {"cam1": "revoked", "cam2": "active"},
    ]


@pytest.mark.parametrize(
    ("request_", "failure"),
    [(("add", "cam2", b"b"), "NOSPACE the disk is full"), (("revoke", "cam1"), "ERR refused")],
)
def test_a_failed_request_and_those_behind_it_change_nothing(host, request_, failure):
    before = host.tier.items()
    host.take(Answer)
    host.begin(*request_)
    host.begin("add", "cam3", b"b")
    host.tier.run(until=b"BH.EXEC")
    host.tier.fail(failure)
    host.follow()
    assert host.tier.items() == before
    assert [bool(answer.problem) for answer in host.take(Answer)] == [True, True]


@pytest.mark.parametrize(
    ("names", "is_refused"),
    [(["cam1", "cam1.left"], False), (["cam10"], True), (["cam"], True), (["cam1", "cam2"], True)],
)
def test_a_token_writes_only_under_the_names_of_its_device(host, names, is_refused):
    assert bool(host.tokens.principal_of(b"a").confinement_error(names)) == is_refused
