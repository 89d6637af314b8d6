"""One simulated group with a key in it, whose disks can be resized."""

from kv.operations import OK
from kv.tiers import tier
from tests.kv.simulated_tier import HOSTS, ask, leader, running
from tests.kv.small import submit
from underlay.node import device_of


class Group:
    def __init__(self, kind):
        store = tier(kind, HOSTS[:3], replicas=3 if kind == "paxos" else 2)
        self.world, self.replicas = running(store), store.groups["g1"]
        self.world.run_until(3.0)
        assert self.do(b"SET", b"k", b"v") == OK
        self.leader = leader(self.world, self.replicas).leader
        self.followers = [replica for replica in self.replicas if replica != self.leader]

    def do(self, *command):
        return ask(self.world, leader(self.world, self.replicas).leader, submit(1, command)).outcomes[0]

    def resize(self, size_bytes, *replicas):
        for replica in replicas:
            self.world.hosts[device_of(replica)].disk.size_bytes = size_bytes
        self.world.run_until(self.world.now + 4.0)
