"""The names and steps of `kv replace`, and the layouts that release 0.9.0 could leave."""

import json
import re

import msgspec
import pytest

from kv.service import replacement
from kv.service.changes import _with_group
from kv.service.service import Service, host_named, load, save
from kv.sharding.config import leave
from kv.tiers import tier
from underlay.errors import InputError, RunFailed


def store(kind="paxos", hosts=3):
    return Service(tier(kind, [host_named(number + 1) for number in range(hosts)], groups=2))


def begin(service, old, new=None):
    return replacement.begin(service, old, new, taken=())


def replaced(service, old):
    service, new = begin(service, old)
    return replacement.finish(service, old, new)


def as_released(service):
    """Release 0.9.0 saves a store without `retired`."""
    return msgspec.structs.replace(service, retired={})


def with_reused_name(kind="paxos", hosts=3):
    """store4, or the next name, has replaced store3, and then a second store3 has replaced store1."""
    service = as_released(replaced(store(kind, hosts), "store3"))
    return Service(service.tier.replacing("store1", "store3").replaced("store1", "store3"))


@pytest.mark.parametrize("saved", [lambda service: service, as_released], ids=["new", "released"])
def test_a_name_is_never_given_out_again(saved):
    service = saved(replaced(store("sharded"), "store3"))
    assert begin(service, "store1")[1] == "store5"
    with pytest.raises(InputError, match="store3 was used before"):
        begin(service, "store1", "store3")
    with pytest.raises(InputError, match="store3 was used before"):
        _with_group(service, "g3", ["store1", "store2", "store3"])


def test_a_host_without_replicas_is_replaced_at_once_and_its_name_is_remembered():
    service, new = begin(store(hosts=4), "store4")
    assert (new, service.tier.hosts) == ("store5", ("store1", "store2", "store3", "store5"))
    assert begin(service, "store4") == (service, "store5")
    assert begin(service, "store1")[1] == "store6"


def test_a_folder_counts_as_a_used_name():
    assert replacement.begin(store(), "store1", None, ["store4"])[1] == "store5"


def test_a_repeated_replacement_changes_nothing():
    begun, _ = begin(store(), "store3")
    assert begin(begun, "store3") == begin(begun, "store3", "store4") == (begun, "store4")
    finished = replacement.finish(begun, "store3", "store4")
    assert begin(finished, "store3") == (finished, "store4")
    assert replacement.finish(finished, "store3", "store4") == finished
    for service, new in (finished, "store5"), (replaced(finished, "store4"), None):
        with pytest.raises(InputError, match="store3 is retired: store4 has replaced it"):
            begin(service, "store3", new)


@pytest.mark.parametrize(("old", "new"), [("store4", None), ("store3", "store5")])
def test_a_second_newcomer_retires_the_first_too(old, new):
    first, _ = begin(store("sharded"), "store3")
    second, _ = begin(first, old, new)
    with pytest.raises(RunFailed, match="store5 the successor of store3"):
        replacement.finish(second, "store3", "store4")
    finished = replacement.finish(second, old, "store5")
    assert finished.tier.hosts == ("store1", "store2", "store5")
    assert not finished.tier.pending
    assert begin(as_released(finished), "store1")[1] == "store6"


@pytest.mark.parametrize(
    ("old", "left", "outdated"),
    [
        ("store1", None, ["g1", "g2"]),
        ("store1", "g2", ["g1"]),
        ("store3", None, ["g1"]),
        ("store3", "g1", []),
        ("store3", "g2", ["g1"]),
    ],
)
def test_a_replacement_updates_only_the_joined_groups_of_the_old_host(old, left, outdated):
    """g1 is on the hosts 1, 2 and 3, and g2 on 4, 1 and 2. To update a group that has left would join it."""
    service = store("sharded", hosts=4)
    configuration = leave(service.tier.initial(), left) if left else service.tier.initial()
    after = replaced(service, old).tier
    assert replacement.outdated_groups(configuration, after) == {
        name: after.groups[name] for name in outdated
    }


def test_a_group_cannot_join_on_a_host_that_is_being_replaced():
    service, _ = begin(store("sharded"), "store3")
    with pytest.raises(InputError, match="store3 is being replaced"):
        _with_group(service, "g3", ["store1", "store2", "store3"])
    joined = _with_group(service, "g3", ["store1", "store2", "store4"])
    assert "store5/g3" in replaced(joined, "store4").tier.groups["g3"]


def test_a_join_can_be_repeated_although_the_group_lists_its_hosts_in_another_order():
    hosts = ["store1", "store2", "store3"]
    joined = _with_group(store("sharded"), "g3", hosts)
    assert joined.tier.groups["g3"][0] != "store1/g3"
    assert _with_group(joined, "g3", hosts) == joined


def test_a_name_that_an_earlier_release_gave_out_again_is_an_ordinary_host():
    service = with_reused_name()
    assert service.tier._predecessors("store4/g1") == ""
    assert sorted(replaced(service, "store3").tier.groups["g1"]) == ["store2/g1", "store4/g1", "store5/g1"]


@pytest.mark.parametrize(("kind", "hosts"), [("paxos", 3), ("sharded", 3), ("sharded", 5)])
def test_the_error_for_a_host_that_is_listed_twice_has_the_edit_that_repairs_it(tmp_path, kind, hosts):
    intact = with_reused_name(kind, hosts)
    save(tmp_path, intact)
    file = tmp_path / "service.json"
    content = json.loads(file.read_text())
    layout = content["tier"]
    # This is what `kv replace store3` of release 0.9.0 then did.
    successors = {old: new for new, old in layout["replaces"].items() if old.startswith("store3/")}
    layout["hosts"].remove("store3")
    for members in (layout["controller"], *layout["groups"].values()):
        members[:] = [successors.get(member, member) for member in members]
    file.write_text(json.dumps(content))

    with pytest.raises(InputError, match="lists store") as refusal:
        load(tmp_path)
    for key, value in re.findall(r'"(\w+)" to (\[.*?\])', refusal.value.hint):
        (layout if key in layout else layout["groups"])[key] = json.loads(value)
    file.write_text(json.dumps(content))
    repaired = load(tmp_path).tier
    assert sorted(repaired.hosts) == sorted(intact.tier.hosts)
    assert sorted(repaired._members()) == sorted(intact.tier._members())
