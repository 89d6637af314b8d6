"""What an operator does to a store, with accidents. Each operation begins and ends with all hosts healthy."""

from tests.kv.races.operated_store import PATIENCE_S, OperatedStore

OPERATIONS_PER_RUN = 5


def stop_a_minority(store):
    """Stop other hosts than before, often leaders. The store must serve if it still has its majorities."""
    was_down = set(store.down)
    store.start(*store.hosts)
    candidates = store.rng.sample(store.hosts, len(store.hosts))
    if store.rng.random() < 0.7:
        leaders = store.leaders()
        candidates.sort(key=lambda host: (host not in leaders, host in was_down))
    group_size = len(store.service.tier.groups["g1"])
    store.stop(*candidates[: group_size // 2])
    store.assert_serves()


def run_closely(store, until):
    """Run in steps that are shorter than a message's delay, so that a fault can follow at once."""
    end_s = store.races.now + PATIENCE_S / 4
    while not until() and store.races.now < end_s:
        store.races.run(0.001)


def replace_a_host(store):
    """The old host may be dead. The command may be repeated, and may end before it tells the controller."""
    old = store.rng.choice(store.hosts)
    if store.rng.random() < 0.4:
        store.stop(old)
    store.finish_replacement(old, tells_controller=store.rng.random() < 0.7)
    stop_a_minority(store)
    store.start(*store.hosts)
    store.finish_replacement(old)


def replace_and_delete_the_folder(store):
    old = store.rng.choice(store.hosts)
    store.finish_replacement(old)
    store.delete_folder(old)


def interrupt_a_replacement(store):
    """Another host may be down and far behind, and the newcomer may crash just when the members change."""
    other = store.rng.choice(store.hosts)
    if store.rng.random() < 0.8:
        store.stop(other)
        store.races.run(store.rng.choice([0.1, 4, 4, 4]))
    candidates = [host for host in store.hosts if host != other]
    followers = [host for host in candidates if host not in store.leaders()]
    old = store.rng.choice(followers if followers and store.rng.random() < 0.6 else candidates)
    changes = store.changes()
    new = store.begin_replacement(old)
    if store.rng.random() < 0.7:
        run_closely(store, lambda: store.changes() > changes)
        store.stop(new)
        store.races.run(store.rng.choice([0, 0.5, 0.5, 0.5]))
    else:
        store.races.attack(store.rng.choice([0.3, 2]), reliable=sorted(store.down))
    stop_a_minority(store)
    store.start(*store.hosts)
    store.finish_replacement(old)


def replace_two_hosts_at_once(store):
    first, second = store.rng.sample(store.hosts, 2)
    store.begin_replacement(first)
    store.races.run(store.rng.choice([0, 0.2, 3]))
    store.begin_replacement(second)
    store.races.run(store.rng.choice([0, 0.2, 3]))
    stop_a_minority(store)
    store.start(*store.hosts)
    store.finish_replacement(second)
    store.finish_replacement(first)


def lose_the_newcomer(store):
    """It gets some data, falls behind, returns for a moment, and then fails for good. So it is replaced."""
    old = store.rng.choice(store.hosts)
    new = store.begin_replacement(old)
    replicas = list(filter(None, (store.replica(f"{new}/{group}") for group in store.groups)))
    run_closely(store, lambda: any(replica.execution.members for replica in replicas))
    store.races.run(store.rng.choice([0.02, 0.05, 0.3]))
    store.stop(new)
    store.races.run(store.rng.choice([0, 3]))
    store.start(new)
    store.races.run(store.rng.choice([0.005, 0.02, 0.3]))
    store.stop(new)
    store.finish_replacement(new)


def forget_to_mount_a_disk(store):
    """The host runs with an empty folder, for a moment or until it votes, and then with its own again."""
    host = store.rng.choice(store.hosts)
    store.stop(host)
    disk = store.copy_folder(host)
    store.delete_folder(host)
    store.start(host)
    store.races.run(store.rng.choice([0.01, 0.1, 0.3, 4]))
    store.stop(host)
    store.restore_folder(host, disk)


def delete_a_folder(store):
    host = store.rng.choice(store.hosts)
    store.delete_folder(host)
    store.start(host)
    store.races.attack(store.rng.choice([0.3, 2]))


def restore_an_old_copy(store):
    """The host has then forgotten votes. That is safe only because the others have all data by then."""
    host = store.rng.choice(store.hosts)
    copy = store.copy_folder(host)
    store.races.run(2)
    store.stop(host)
    store.assert_serves()
    store.restore_folder(host, copy)


def copy_another_hosts_folder(store):
    """A host gets a copy of its neighbour's folder. Much later, the operator does what `kv status` says."""
    host, neighbour = store.rng.sample(store.hosts, 2)
    store.stop(host)
    own = store.copy_folder(host)
    store.restore_folder(host, store.copy_folder(neighbour))
    store.start(host)
    store.races.run(2)
    store.races.attack(10)
    store.start(*store.hosts)
    store.assert_is_refused(host, neighbour)
    store.assert_serves()
    store.stop(host)
    store.restore_folder(host, store.rng.choice([own, {}]))


OPERATIONS = (
    replace_a_host,
    replace_and_delete_the_folder,
    interrupt_a_replacement,
    interrupt_a_replacement,  # twice as often, because it has the most ways to go
    replace_two_hosts_at_once,
    lose_the_newcomer,
    forget_to_mount_a_disk,
    delete_a_folder,
    restore_an_old_copy,
    copy_another_hosts_folder,
)


def operate(schedule, kind):
    store = OperatedStore(schedule, kind)
    store.assert_heals()
    for operation in store.rng.choices(OPERATIONS, k=OPERATIONS_PER_RUN):
        try:
            operation(store)
            store.assert_heals()
            stop_a_minority(store)
            store.assert_heals()
        except AssertionError as error:
            error.add_note(f"in or after {operation.__name__}")
            raise


def an_operated_paxos_store(schedule):
    operate(schedule, "paxos")


def an_operated_sharded_store(schedule):
    operate(schedule, "sharded")
