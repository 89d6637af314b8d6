"""One primary/backup server, for which the test plays the view service and the other server."""

from kv.machine import KeyValueMachine
from kv.operations import Operation
from kv.primary_backup import PrimaryBackup, Settings
from kv.primary_backup.journal import encode_entry
from kv.primary_backup.messages import Flush, Member, Ping, PrimaryEntry, View, Viewed
from tests.kv.replica_context import ReplicaContext

VIEWS = "v/views"
OTHER = Member("other/g1", disk=7, start=1)
THIRD = Member("third/g1", disk=8, start=1)


class Replica(ReplicaContext):
    """It is also the replication's `Owner`. It appends to one key, whose value so shows what has executed."""

    def __init__(self, address="me/g1", **settings):
        super().__init__(address)
        self.settings = Settings(**settings)
        self.complete = True
        self.answered = []
        """The tokens of the answered writes and reads."""
        self.changes_of_role = []
        self.restart()

    def restart(self):
        self.machine = KeyValueMachine()
        self.start(PrimaryBackup(self, self.machine, VIEWS, self.settings))
        (ping,) = self.take(Ping)
        self.member = Member(self.address, ping.disk, ping.start)

    @property
    def value(self):
        return self.machine.query((b"GET", b"key")).value

    def enter(self, view, primary, backup=None):
        self.receive(VIEWS, Viewed(View(view, primary, backup)))

    def take_over(self, view):
        self.enter(view, self.member)
        self.wait(self.settings.takeover_delay_s)
        assert self.node.leading

    def write(self, suffix, *, durable=True, key=b"key"):
        self.node.propose(self, [Operation((b"APPEND", key, suffix))], token=suffix)
        self.deliver(Flush, self)
        if durable:
            self.sync()

    def read(self, token):
        self.node.read(self, token)

    def next_ping(self):
        self.take(Ping)
        self.wait(self.settings.ping_s)
        (ping,) = self.take(Ping)
        return ping

    def applied(self, ctx, token, outcomes):
        self.answered.append(token)

    def readable(self, ctx, token):
        self.answered.append(token)

    def time_s(self, ctx):
        return ctx.unix_now

    def became_leader(self, ctx):
        self.changes_of_role.append(("leads", self.value))

    def stepped_down(self, ctx):
        self.changes_of_role.append(("stepped down", self.value))


def entry(*suffixes, key=b"key", time_s=0.0):
    operations = tuple(Operation((b"APPEND", key, suffix)) for suffix in suffixes)
    return encode_entry(PrimaryEntry(time_s, operations))
