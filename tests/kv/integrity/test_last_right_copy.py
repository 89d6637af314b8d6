"""One replica is damaged. Whatever faults follow, the group never discards the last right copy."""

from itertools import permutations
from random import Random

import pytest

from tests.kv.integrity.group import RECORD, CheckedGroup
from underlay.faults import OneWayCut, inverse_of

pytestmark = pytest.mark.usefixtures("short_log")


class DamagedGroup(CheckedGroup):
    """Checks the invariant whenever time has passed."""

    def __init__(self, protocol, seed, spare):
        self.values = {}
        """The value on each disk, once one is damaged."""
        super().__init__(protocol, spare=spare, seed=seed, keys=[b"k7"])
        self.rng = Random(seed)
        self.is_paxos = protocol == "paxos"

    def run(self, duration_s):
        super().run(duration_s)
        if self.values:
            self.values |= {name: self.holds(name, b"k7") for name in self.up()}
            kept = [
                data for copy in self.archive.copies for key, data in copy.items() if key.endswith(RECORD)
            ]
            assert self.right_disks() or any(b"right" in data for data in kept), self.values

    def right_disks(self):
        return [name for name, value in self.values.items() if value == b"right"]

    def damage(self):
        # A damaged leader is the dangerous case, because the others copy it.
        self.alter(self.rng.choice([self.leader(), self.leader(), "s2"]))
        self.do((b"SET", b"other", b"makes the alteration durable"))
        self.values = {name: self.holds(name, b"k7") for name in self.names}
        if self.is_paxos:
            # With all replicas in place, the first comparison would simply repair the damage.
            self.rng.choice([self.replacement, self.outage])(self.rng.choice(self.right_disks()))
        else:
            # A server that keeps running wins any failover, unless a comparison or a start comes first.
            self.rng.choice([self.check, self.power_cut])()

    def work(self):
        self.run(self.rng.choice([0.3, 2.0, 8.0, 8.0]))
        self.outrun_absent_replicas()

    def replacement(self, name):
        if self.right_disks() != [name]:
            self.replace_disk(name)
        self.work()

    def outage(self, name):
        self.stop(name)
        self.work()
        self.start(name, run_s=self.rng.choice([0.5, 2.0]))

    def partition(self, name):
        hosts = self.names if self.is_paxos else [*self.names, "v"]
        cuts = [OneWayCut(*ends) for ends in permutations(hosts, 2) if name in ends]
        for cut in cuts:
            self.world.apply(cut)
        self.work()
        for cut in cuts:
            self.world.apply(inverse_of(cut))
        self.work()

    def power_cut(self, boot_order=None):
        self.stop(*self.names)
        for name in boot_order or self.rng.sample(self.names, len(self.names)):
            self.start(name, run_s=0.0)
            self.work()


@pytest.mark.sweep(4)
@pytest.mark.parametrize(
    ("protocol", "spare"), [("paxos", False), ("primary-backup", False), ("primary-backup", True)]
)
def test_the_last_right_copy_is_never_discarded(protocol, spare, seed):
    group = DamagedGroup(protocol, seed, spare)
    group.damage()
    boot_orders = list(permutations(group.names))
    group.rng.shuffle(boot_orders)
    for boot_order in boot_orders:
        fault = group.rng.choice([group.replacement, group.outage, group.partition])
        fault(group.rng.choice(group.names))
        group.power_cut(boot_order)
    group.run(15.0)
