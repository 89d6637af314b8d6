"""Checks what this machine can run by trying each feature in a temporary namespace."""

from __future__ import annotations

import os
import re
import shutil
import struct
import subprocess
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Literal

import msgspec
from msgspec.structs import replace

from underlay.emulation.run import sync_delay
from underlay.emulation.run.board_router import PROGRAMS, missing_programs
from underlay.emulation.run.program_clock import installed_library
from underlay.errors import BirdhouseError, Unavailable
from underlay.kernel import cgroups, disk_image
from underlay.kernel.namespace import Namespace
from underlay.kernel.processes import FORBIDDEN_HINT, end_init, fork, fork_init, open_pidfd, wait_for_exit
from underlay.kernel.realtime import become_realtime
from underlay.kernel.rtnetlink import LOOPBACK, Request, attribute
from underlay.kernel.system import find_program, is_root
from underlay.kernel.tap import DEVICE as TUN
from underlay.kernel.tap import open_tap
from underlay.kernel.user_namespace import SUDO_HINT
from underlay.support.install_hints import library_command, system_package_hint
from underlay.support.packages import require
from underlay.wording import counted

Need = Literal["emulation", "star", "extra"]
Probe = Callable[[], str | None]
"""Returns or raises the problem, if there is one."""
RARELY_NEEDED = ("netem", "HTB", "mnexec")
"""No run needs these by default, so their remedies are not worth showing."""
_UNCHECKED = "cannot be checked without namespaces"


class Finding(msgspec.Struct, frozen=True):
    """The result of one check."""

    name: str
    good: bool
    detail: str
    need: Need
    """What requires it: every emulated run, only the star architecture, or an optional feature."""
    remedy: str = ""
    """What to do if the check failed."""


def examine() -> list[Finding]:
    """Run all checks. They are ordered so that the first failure explains the later ones."""
    return [probe() for probe in _PROBES]


def examine_thoroughly(check_broker: Callable[[Path], None]) -> list[Finding]:
    """Like `examine`, but also try the installed programs. A run skips that, because it starts them anyway.

    `check_broker` runs the star's broker in an empty folder, and raises Unavailable if that fails.
    """
    findings = []
    for probe in _PROBES:
        finding = probe()
        if finding.good and probe is _mosquitto:
            finding = _with_broker_started(finding, check_broker)
        elif finding.good and probe is _fault_tools:
            finding = _with_strace_attached(finding)
        findings.append(finding)
    return findings


def choose_enforcer(asked: str, *, shared: bool) -> tuple[Literal["ether", "netem"], str]:
    """Return the link emulator for `asked` (`auto`, `ether` or `netem`) and the reason for the choice.

    `shared` says whether the network has a channel. Raises Unavailable with a remedy.
    """
    for finding in examine():
        if not finding.good and finding.need == "emulation":
            raise Unavailable(f"{finding.name}: {finding.detail}", hint=finding.remedy)
    if asked != "netem":  # `auto` means the ether, because only the ether records the outcome of each frame.
        return "ether", "TUN/TAP is available, so the ether runs the link models"
    if shared:
        raise Unavailable("netem cannot emulate a shared channel", key="fabric.enforcer", hint='use "ether"')
    require_netem()
    return "netem", "the kernel's netem applies delay and loss but does not record single frames"


def require_netem() -> None:
    """Raises Unavailable where the kernel's netem is missing or miscounts."""
    check = _netem()
    if not check.good:
        raise Unavailable(check.detail, key="fabric.enforcer", hint=check.remedy)


# ------------------------------------------------------------------------------------------------- the probes


def _root() -> Finding:
    remedy = "without it, runs use Mininet only with --fabric mininet, in a user namespace"
    if is_root():
        return Finding("root", good=True, detail="running as root", need="emulation", remedy=remedy)
    return Finding("root", good=False, detail=f"running as user {os.geteuid()}", need="extra", remedy=remedy)


def _package(name: str, module: str) -> Finding:
    """Import the `module` through which a run uses a package."""
    finding = partial(Finding, name, need="emulation", remedy=library_command(name.lower()))
    try:
        require(module)
    except Unavailable as error:
        return finding(good=False, detail="the Python package is not installed", remedy=error.hint or "")
    except ImportError as error:
        return finding(good=False, detail=f"the Python package cannot be imported: {error}")
    return finding(good=True, detail="the Python package is installed")


def _pidfds() -> Finding:
    problem = _problem(lambda: os.close(open_pidfd(os.getpid())))
    detail = problem or "process exits can be monitored"
    return Finding(
        "pidfd", good=not problem, detail=detail, need="emulation", remedy="use Linux 5.3 or later"
    )


def _namespaces() -> Finding:
    detail = "network, process and mount namespaces can be created"
    if not is_root():
        detail = f"user, {detail}"
    return _tried("namespaces", lambda: Namespace.open().close(), detail, FORBIDDEN_HINT)


def _taps() -> Finding:
    def probe() -> None:
        namespace = Namespace.open()
        os.close(open_tap(namespace, "probe"))
        namespace.close()

    remedy = "modprobe tun; in a container, pass /dev/net/tun"
    return _if_checkable(_tried("TUN/TAP", probe, f"{TUN} can create interfaces", remedy))


def _if_checkable(finding: Finding) -> Finding:
    """For a check that runs in namespaces. Without them it fails too, and has no remedy of its own."""
    if finding.good or _namespaces().good:
        return finding
    return replace(finding, detail=_UNCHECKED, remedy="")


def _tried(name: str, probe: Probe, detail: str, remedy: str) -> Finding:
    """Try a feature that every emulated run needs. `detail` is reported if it works."""
    problem = _problem_in_namespaces(probe)
    if not is_root():
        remedy = SUDO_HINT
    return Finding(name, good=not problem, detail=problem or detail, need="emulation", remedy=remedy)


def _problem(probe: Probe) -> str:
    try:
        return probe() or ""
    except Unavailable as error:
        return error.problem
    except (OSError, BirdhouseError) as error:
        return str(error)


def _problem_in_namespaces(probe: Probe) -> str:
    """Run a probe with the privileges that a run's supervisor would have."""

    def in_child() -> str:
        reader, writer = os.pipe()
        with open(reader, "rb") as answer:
            with open(writer, "wb"):
                pid = fork_init(lambda: os.write(writer, f"{_problem(probe)}\n".encode()))
            try:
                line = answer.readline().decode()
                if not line:
                    return "the check crashed"
                return line.strip()
            finally:
                end_init(pid)

    return _problem(in_child)


def _netem() -> Finding:
    from underlay.emulation.netem import qdisc

    def probe_counters() -> str | None:
        return None if qdisc.counts_its_losses() else "miscounts"

    # The options are a `tc_netem_qopt` with a queue of 1000 packets, and no delay or loss.
    if not _has_discipline("netem", struct.pack("=6I", 0, 1000, 0, 0, 0, 0)):
        remedy = 'modprobe sch_netem, or use the enforcer "ether"'
        return Finding(
            "netem", good=False, detail=_missing_module_detail("sch_netem"), need="extra", remedy=remedy
        )
    good = not _problem_in_namespaces(probe_counters)
    if good:
        detail = "sch_netem is available"
    else:
        detail = "this kernel's sch_netem miscounts dropped frames"
    return Finding("netem", good, detail, "extra", 'use Linux 6.13 or later, or the enforcer "ether"')


def _htb() -> Finding:
    # One netlink attribute of 24 bytes: TCA_HTB_INIT (2), with version 3 and a `rate2quantum` of 10.
    options = struct.pack("=HH5I", 24, 2, 3, 10, 0, 0, 0)
    good = _has_discipline("htb", options)
    detail = "sch_htb is available" if good else _missing_module_detail("sch_htb")
    return Finding("HTB", good, detail, "extra", "modprobe sch_htb; only Mininet's own TCLink needs it")


def _missing_module_detail(module: str) -> str:
    if _namespaces().good:
        return f"this kernel has no {module}"
    return _UNCHECKED


def _has_discipline(name: str, options: bytes) -> bool:
    """Whether the kernel accepts this qdisc on the loopback of a temporary namespace."""
    # A `tcmsg` that makes it the root qdisc, with the handle `1:`.
    body = struct.pack("=BxxxiIII", 0, LOOPBACK, 0x10000, _TC_ROOT, 0)
    body += attribute(_TCA_KIND, name.encode() + b"\0") + attribute(_TCA_OPTIONS, options)
    request = Request(_RTM_NEWQDISC, _NLM_F_CREATE, body, f"add {name}")
    return not _problem_in_namespaces(lambda: Namespace.open().submit(request))


def _mosquitto() -> Finding:
    def failure(detail: str, remedy: str) -> Finding:
        return Finding("mosquitto", good=False, detail=detail, need="star", remedy=remedy)

    path = find_program("mosquitto")
    install = system_package_hint("mosquitto")
    if path is None:
        return failure("not installed", install)
    try:
        usage = subprocess.run([path, "-h"], capture_output=True, timeout=30.0, check=False).stdout
    except (OSError, subprocess.TimeoutExpired) as error:
        return failure(f"{path} does not run: {error}", install)
    match = re.search(rb"version (\d+(?:\.\d+)+)", usage)
    version = match[1].decode() if match else "unknown"
    detail = f"{path}, version {version}"
    if version == "2.0.19":
        detail += ", answers every MQTT 5 publish with 'no matching subscribers', which stalls the star"
        return failure(detail, "install 2.0.20 or later, or 2.0.11 to 2.0.18")
    return Finding("mosquitto", good=True, detail=detail, need="star", remedy=install)


def _with_broker_started(installed: Finding, check_broker: Callable[[Path], None]) -> Finding:
    try:
        with tempfile.TemporaryDirectory(prefix="birdhouse-doctor-") as folder:
            check_broker(Path(folder))
    except Unavailable as error:
        detail = f"{installed.detail}; {error.problem}"
        return replace(installed, good=False, detail=detail, remedy=error.hint or "")
    return installed


def _mnexec() -> Finding:
    path = shutil.which("mnexec")
    detail = path or "not installed; only Mininet's own node classes need it"
    return Finding("mnexec", path is not None, detail, "extra", system_package_hint("Mininet"))


def _control_groups() -> Finding:
    if not is_root():
        remedy = (
            "use sudo for cpu_share, memory_mb, slow devices, and to dilate processors and TCP's SYN timer"
        )
        return Finding(
            "control groups",
            good=False,
            detail="need root; specs with limits are refused",
            need="extra",
            remedy=remedy,
        )
    problem = cgroups.obstacle()
    detail = problem or "CPU and memory limits are available"
    remedy = "limits need writable control groups; in a container, also move its processes to a child group"
    return Finding("control groups", not problem, detail, "extra", remedy)


def _disk_images() -> Finding:
    problem = disk_image.obstacle()
    if not problem and not _namespaces().good:
        return Finding("disk images", good=False, detail=_UNCHECKED, need="extra")
    detail = problem or "a crash can lose a program's unsynced writes"
    remedy = "lose_unsynced_writes needs sudo, e2fsprogs and `modprobe loop`"
    return Finding("disk images", not problem, detail, "extra", remedy)


def _fault_tools() -> Finding:
    tools = {"libfaketime": installed_library(), "strace": find_program("strace")}
    missing = " ".join(name for name, path in tools.items() if not path)
    if missing:
        detail = f"missing: {missing}"
    else:
        detail = "skew-clock and slow-disk can reach programs"
    return Finding("fault tools", not missing, detail, "extra", system_package_hint(*tools))


def _attach_tools() -> Finding:
    missing = missing_programs()
    if missing:
        detail = f"missing: {' '.join(missing)}; only `up --attach` needs this"
    else:
        detail = "`up --attach` can serve a board"
    return Finding("attach tools", not missing, detail, "extra", system_package_hint(*(missing or PROGRAMS)))


def _with_strace_attached(installed: Finding) -> Finding:
    problem = _problem_in_namespaces(sync_delay.obstacle)
    if problem:
        remedy = "slow-disk needs ptrace; use sudo, or a privileged container"
        return _if_checkable(replace(installed, good=False, detail=problem, remedy=remedy))
    return installed


def _realtime() -> Finding:
    """Check for real-time priority in a child, so that this process keeps its own priority."""

    def try_in_child() -> None:
        status = 0 if become_realtime(1) else 1
        os._exit(status)

    good = wait_for_exit(fork(try_in_child)) == 0
    if good:
        detail = "SCHED_FIFO is allowed"
    else:
        detail = "not allowed; a busy machine will add link delay"
    return Finding("real-time priority", good, detail, "extra", "allow SCHED_FIFO (ulimit -r, CAP_SYS_NICE)")


def _buffers() -> Finding:
    detail = "can exceed" if is_root() else "the link probes are limited to"
    remedy = "use sudo if the probes of fast links lose frames"
    return Finding("socket buffers", is_root(), f"{detail} net.core.rmem_max", "extra", remedy)


def _cores() -> Finding:
    cores = len(os.sched_getaffinity(0))
    detail = counted(cores, "core")
    return Finding("processors", cores >= 2, detail, "extra", "use 2 or more cores for accurate timing")


_PROBES: tuple[Callable[[], Finding], ...] = (
    _root, partial(_package, "Mininet", "underlay.emulation.mininet.upstream"),
    partial(_package, "uvloop", "uvloop"), _namespaces, _taps, _pidfds, _mosquitto,
    _cores, _realtime, _control_groups, _disk_images, _fault_tools, _attach_tools, _buffers, _mnexec,
    _netem, _htb,
)  # fmt: skip

_RTM_NEWQDISC = 36
_NLM_F_CREATE = 0x400
_TCA_KIND, _TCA_OPTIONS = 1, 2
_TC_ROOT = 0xFFFF_FFFF
