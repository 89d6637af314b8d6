"""The slips of a first spec get a message that says what to do."""

import pytest

import topologies
from topologies.spec.reader import load_spec, parse_spec
from underlay.errors import InputError

CRASH = 'kind = "crash"\ndevice = "hub"\nat_s = 9\n'


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        (f"[fault]\n{CRASH}", "write [[fault]]"),
        (f"[fault]\n{CRASH}[fault]\n{CRASH}", "write [[fault]]"),
        (f"[[fault]]\n{CRASH}[fault]\n{CRASH}", "write [[fault]]"),
        ('[sensor]\nkind = "temperature"', "write [[sensor]]"),
        ('[network]\nshape = "star"\nduration_s = 30', "move it above the first [table]"),
        ('[network]\nshape = "star"\narchitectures = ["star"]', "move it above the first [table]"),
        ('topology = "ring"', "did you mean 'network.shape'?"),
        ("[topology]", "did you mean 'network'?"),
        ('protocol = "mqtt"', "did you mean 'architectures'?"),
        ('storage = "paxos"', "use a [storage] table"),
        ("[links]\nbandwidth = 1", "did you mean 'links.radio.rate_kbps'?"),
        (f"[[fault]]\n{CRASH}mtbf_s = 9", "'random_fault[0].mtbf_s' is outside this table; here, valid keys"),
        (f"[[fault]]\n{CRASH}until_s = 20", "did you mean 'for_s' or 'to_s'?"),
        ("network:\n  shape: ring", "write `key = value`"),
        ("[links.radio]\nloss_ratio = 5", "for 5 %, write 0.05"),
        (
            '[storage]\nkind = "primary-backup"\nhosts = 2',
            "storage.hosts: 2 hosts are too few for the default of 3 replicas "
            "(use at least 3, or set storage.replicas = 2)",
        ),
    ],
)
def test_a_slip_gets_its_remedy(text, advice):
    with pytest.raises(InputError) as caught:
        parse_spec(text)
    assert advice in str(caught.value)


@pytest.mark.parametrize("text", ["[network]\nshape =", "[links.radio]\nloss_ratio = 500"])
def test_other_errors_get_no_such_hint(text):
    with pytest.raises(InputError) as caught:
        parse_spec(text)
    assert caught.value.hint is None


def test_the_leader_as_a_device_points_to_the_trigger():
    fault = {"kind": "crash", "device": "leader", "at_s": 9}
    with pytest.raises(InputError, match=r"when = \{ leader"):
        topologies.check({"storage": {"kind": "paxos"}, "fault": [fault]})


def test_a_name_without_its_suffix(tmp_path):
    written = topologies.new(tmp_path / "garden")
    with pytest.raises(InputError) as caught:
        load_spec(tmp_path / "garden")
    assert caught.value.hint == f"did you mean '{written}'?"


@pytest.mark.parametrize(
    ("more", "warned"), [({}, True), ({"replicas": 7}, False), ({"kind": "sharded"}, False)]
)
def test_hosts_without_data_are_pointed_out(more, warned):
    checked = topologies.check({"architectures": ["star"], "storage": {"kind": "paxos", "hosts": 7, **more}})
    assert any(diagnostic.code == "idle-storage-hosts" for diagnostic in checked.diagnostics) == warned
