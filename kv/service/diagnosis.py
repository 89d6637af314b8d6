"""Explains a store's status in sentences: damaged or full disks, replicas that differ, and outages."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime

from kv.service.status import ReplicaStatus, StoreStatus
from kv.slots import SLOTS

_VOTELESS_ROLES = ("joining", "fenced", "diverged", "suspended")


def is_healthy(now: StoreStatus) -> bool:
    """Whether all slots are served, all replicas answer and agree, and every member has a vote of its own."""
    if now.slots != SLOTS or outages(now):
        return False
    if any(replica.role == "silent" or replica.differs or replica.copy_of for replica in now.replicas):
        return False
    return not (_voteless_members(now) or vacancies(now) or unlisted_members(now) or _failovers(now))


def missing_votes(now: StoreStatus) -> list[str]:
    """One sentence for each group that lacks a member or a backup, and each replica that waits for a vote."""
    reports = [*vacancies(now), *_unlisted(now), *_failovers(now)]
    if reports:  # these also explain why a replica has no vote
        return reports
    members = _voteless_members(now)
    led = [group.group for group in now.groups if group.leader]  # `outages` explains the others
    for replica in now.replicas:
        name = f"{replica.host}/{replica.group}"
        if replica.role != "joining" or replica.group not in led or replica.copy_of:
            continue
        if replica in members:
            reports.append(f"{name} does not count towards a majority until it has caught up")
        else:
            reports.append(f"{name} has no vote; if `birdhouse kv replace` was interrupted, repeat it")
    return reports


def unlisted_members(now: StoreStatus) -> dict[str, set[str]]:
    """The groups of each host that is a member of them, although the layout gives it no replica there."""
    listed = {(replica.host, replica.group) for replica in now.replicas}
    groups: dict[str, set[str]] = {}
    for group in now.groups:
        for host in group.members:
            if (host, group.group) not in listed:
                groups.setdefault(host, set()).add(group.group)
    return groups


def forgotten_successors(now: StoreStatus) -> dict[str, str]:
    """Maps a host to the unlisted member that has its votes, as after an earlier layout was put back."""
    members = {(host, group.group) for group in now.groups for host in group.members}
    left: dict[str, set[str]] = {}
    for replica in now.replicas:
        if (replica.host, replica.group) not in members:
            left.setdefault(replica.host, set()).add(replica.group)
    successors: dict[str, str] = {}
    for new, groups in unlisted_members(now).items():
        old = next((host for host in left if left[host] == groups and host not in successors), None)
        if old is not None:
            successors[old] = new
    return successors


def _unlisted(now: StoreStatus) -> list[str]:
    predecessors = {new: old for old, new in forgotten_successors(now).items()}
    reports = []
    for host, groups in unlisted_members(now).items():
        remedy = "put the latest one back"
        if host in predecessors:
            remedy = f"`birdhouse kv replace {predecessors[host]}` lists it again"
        reports.append(
            f"{host} is a member of {', '.join(sorted(groups))}, but service.json lacks it; {remedy}"
        )
    return reports


def _failovers(now: StoreStatus) -> list[str]:
    """One sentence if the primary of a primary/backup store could not be replaced."""
    reports = []
    for group in now.groups:
        if group.failover == "unsynced":
            reports.append(f"{group.group} cannot fail over until a backup has all its data")
        elif group.failover == "silent":
            reports.append(f"{group.group} cannot fail over, because the view service does not answer")
        elif group.failover == "lost":
            reports.append(
                f"{group.group} cannot fail over, because the view service has lost its state; stop the "
                f"store and run `birdhouse kv refound {group.group} --yes`"
            )
    return reports


def vacancies(now: StoreStatus) -> list[str]:
    """One sentence for each group that has shrunk, as a replacement of release 0.9.0 could make it."""
    return [
        f"{group.group} has only {len(group.members)} of its {len(group.members) + group.vacancies} members; "
        f"stop the store and run `birdhouse kv refound {group.group} --yes`, which keeps its data"
        for group in now.groups
        if group.vacancies
    ]


def _voteless_members(now: StoreStatus) -> list[ReplicaStatus]:
    members = {(host, group.group) for group in now.groups for host in group.members}
    voteless = [replica for replica in now.replicas if replica.role in _VOTELESS_ROLES]
    return [replica for replica in voteless if (replica.host, replica.group) in members]


def disk_reports(replicas: Iterable[ReplicaStatus]) -> list[str]:
    """One sentence for each replica whose disk was damaged, is full, or holds data that is not its own."""
    reports = []
    for replica in replicas:
        name = f"{replica.host}/{replica.group}"
        if replica.damage_count > len(replica.kept):  # A rebuilding is recorded as damage too.
            reports.append(f"{name} {_damage(replica)}")
        if replica.copy_of:
            reports.append(_copy(replica))
        elif replica.role == "suspended":
            reports.append(f"{name} has a full disk; its group serves without it until there is room")
        elif replica.disk_full and replica.role in ("joining", "idle"):
            reports.append(f"{name} has a full disk; it cannot join its group until there is room")
        elif replica.disk_full:
            reports.append(f"{name} has a full disk; its group refuses writes until there is room")
        elif replica.disk_low:
            reports.append(f"{replica.host} has a nearly full disk; delete data or free space")
        elif replica.role == "fenced":
            reports.append(
                f"{name} has data from before `birdhouse kv refound` and takes no part; "
                f"stop {replica.host} and empty its folder"
            )
    return list(dict.fromkeys(reports))


def differences(replicas: Sequence[ReplicaStatus]) -> list[str]:
    """One sentence for each replica that differs or differed from a majority, and for each disputed group."""
    reports = []
    disputed: dict[str, list[str]] = {}
    for replica in replicas:
        name = f"{replica.host}/{replica.group}"
        if replica.verdict == "disputed":
            disputed.setdefault(replica.group, []).append(replica.host)
        if replica.verdict == "diverged":
            waits_for = replica.waits_for or "a copy of its data"
            reports.append(
                f"{name} differs from the majority and serves nothing; its rebuilding waits for {waits_for}"
            )
        elif replica.waits_for and replica.role != "candidate":
            reports.append(
                f"{name} may differ from the leader; before it joins, it waits for {replica.waits_for}"
            )
        elif replica.kept:
            state = "is being rebuilt" if replica.role == "joining" else "was rebuilt"
            reports.append(
                f"{name} {state}, because it differed or could not be compared; its old data is in "
                f"{', '.join(replica.kept)}, which you may delete"
            )
    for group, hosts in disputed.items():
        reports.append(
            f"{group}: the replicas differ and no majority agrees, so the group serves nothing; compared "
            f'were {", ".join(hosts)}; see "Replicas that differ" in docs/data/store-repair.md'
        )
    return reports


def refusals(replicas: Iterable[ReplicaStatus]) -> list[str]:
    """One sentence for each host with which TLS failed."""
    by_host = {replica.host: replica.refusal for replica in replicas if replica.refusal}
    return [f"{host}: {refusal}" for host, refusal in by_host.items()]


def utc(unix_s: float) -> str:
    """A time for messages.

    >>> utc(86400.5)
    '1970-01-02 00:00:00 UTC'
    """
    return f"{datetime.fromtimestamp(unix_s, UTC):%Y-%m-%d %H:%M:%S} UTC"


def outages(now: StoreStatus) -> list[str]:
    """One sentence for each group without a leader."""
    sentences: list[str] = []
    for group in now.groups:
        if not group.leader:
            listed = {replica.host: replica for replica in now.replicas if replica.group == group.group}
            members = [listed.get(host, ReplicaStatus(host, group.group, "silent")) for host in group.members]
            sentences.append(f"{group.group}: {_cause(members)}")
    return sentences


def _copy(replica: ReplicaStatus) -> str:
    """The sentence names no group, so that it appears once for each host."""
    host = replica.host
    see = 'see "Another host\'s folder" in docs/data/store-repair.md'
    if replica.role == "joining":
        return (
            f"{host} has a copy of the data of {replica.copy_of}, and gets no vote; "
            f"start {host} with its own data or with none; {see}"
        )
    return (
        f"{host} and {replica.copy_of} share one identity, because a folder was copied; "
        f"while all other members vote, start {host} without its data; {see}"
    )


def _damage(replica: ReplicaStatus) -> str:
    text = "found damaged data on its disk and discarded its copy "
    text += "once" if replica.damage_count == 1 else f"{replica.damage_count} times, last"
    if replica.damage_unix_s is not None:
        text += f" at {utc(replica.damage_unix_s)}"
    is_current_backup = replica.role == "backup" and replica.lag == 0
    if is_current_backup or replica.role in ("leader", "follower", "candidate", "primary"):
        return f"{text}; it is healed"
    if not replica.damaged:
        return text
    if replica.lag is None:
        return f"{text}; it needs a leader to get a new one"
    return f"{text}; its group restores it"


def _is_empty(replica: ReplicaStatus) -> bool:
    return replica.role == "joining" and not replica.applied and not replica.damage_count


def _cause(replicas: Sequence[ReplicaStatus]) -> str:
    """Why a group with these members is not served."""
    answering = [replica for replica in replicas if replica.role != "silent"]
    if not answering:
        return "no replica answers"
    if any(replica.verdict == "disputed" and replica.role == "idle" for replica in replicas):
        return 'no replica leads while they differ; see "End a dispute" in docs/data/store-repair.md'
    for replica in answering:
        if replica.role == "candidate" and replica.waits_for:
            return f"{replica.host} is elected, and waits for {replica.waits_for}"
    silent = [replica.host for replica in replicas if replica.role == "silent"]
    if silent and all(_is_empty(replica) for replica in answering):
        return (
            f"waiting for {', '.join(silent)}: the other disks are empty, and a first start needs all hosts"
        )
    verb = "answers" if len(answering) == 1 else "answer"
    count = f"{len(answering)} of {len(replicas)} replicas {verb}"
    remedy = f"if those disks are lost, see `birdhouse kv refound {replicas[0].group}` or restore a backup"
    if any(replica.role in ("backup", "idle") for replica in answering):
        return (
            f"{count}, and none is primary: that needs the view service and an up-to-date replica; {remedy}"
        )
    majority = len(replicas) // 2 + 1
    joining = [replica.host for replica in answering if replica.role in ("joining", "fenced", "diverged")]
    if len(answering) - len(joining) >= majority:
        return f"{count}, and no leader is elected yet"
    if not joining:
        return f"{count}, and a majority is {majority}"
    if len(replicas) - len(joining) >= majority:
        remedy = f"start {', '.join(silent)}"
    return (
        f"{count}, but {', '.join(joining)} cannot vote (a new, lost, copied or damaged disk), "
        f"and a majority is {majority}; {remedy}"
    )
