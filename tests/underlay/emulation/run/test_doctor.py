"""The checks of `birdhouse doctor`, and the choice of the link emulator."""

from __future__ import annotations

import ctypes
import errno
import os

import pytest

from tests.underlay.emulation.lab import line, plan
from underlay.emulation.run import doctor
from underlay.emulation.run.fabric import Emulation
from underlay.errors import Unavailable
from underlay.kernel import processes, user_namespace

pytestmark = pytest.mark.integration


@pytest.mark.parametrize(
    ("file", "text", "reason"),
    [
        ("sys/user/max_user_namespaces", "0", "user.max_user_namespaces is 0"),
        ("sys/kernel/unprivileged_userns_clone", "0", "kernel.unprivileged_userns_clone is 0"),
        ("sys/kernel/apparmor_restrict_unprivileged_userns", "1", "AppArmor restricts"),
        ("self/status", "Seccomp:\t2", "seccomp filter"),
        ("sys/kernel/unprivileged_userns_clone", "1", "not permitted; a container, a chroot"),
    ],
)
def test_forbidden_user_namespaces_are_explained(file, text, reason, tmp_path, monkeypatch) -> None:
    def unshare(_):
        ctypes.set_errno(errno.EPERM)
        return -1

    (tmp_path / file).parent.mkdir(parents=True)
    (tmp_path / file).write_text(f"{text}\n")
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    monkeypatch.setattr(user_namespace, "PROC", tmp_path)
    monkeypatch.setattr(user_namespace._libc, "unshare", unshare)
    with pytest.raises(Unavailable, match=rf"{reason}.* \(run it with sudo"):
        doctor.choose_enforcer("auto", shared=False)


def test_without_namespaces_the_checks_that_use_them_give_no_other_remedy(monkeypatch) -> None:
    monkeypatch.setattr(doctor, "_problem_in_namespaces", lambda _: "cannot create a PID namespace")
    monkeypatch.setattr(doctor.disk_image, "obstacle", lambda: "")
    tools = doctor.Finding("fault tools", good=True, detail="", need="extra")
    for finding in (doctor._taps(), doctor._disk_images(), doctor._with_strace_attached(tools)):
        assert (finding.good, finding.remedy) == (False, ""), finding
    assert doctor._namespaces().remedy


@pytest.mark.emulation
def test_where_emulation_tests_run_everything_they_need_is_found() -> None:
    findings = doctor.examine()
    assert [finding for finding in findings if finding.need == "emulation" and not finding.good] == []
    assert all(finding.remedy for finding in findings if not finding.good)


@pytest.mark.emulation
@pytest.mark.parametrize("asked", ["auto", "ether"])
@pytest.mark.parametrize("shared", [False, True])
def test_the_ether_enforces_links_and_channels(asked: str, shared: bool) -> None:
    assert doctor.choose_enforcer(asked, shared=shared)[0] == "ether"


@pytest.mark.emulation
def test_netem_is_never_taken_for_a_channel() -> None:
    with pytest.raises(Unavailable, match="shared channel"):
        doctor.choose_enforcer("netem", shared=True)


@pytest.mark.parametrize(("version", "good"), [("2.0.11", True), ("2.0.19", False), ("2.1.2", True)])
def test_the_version_of_mosquitto_is_checked(version, good, tmp_path, monkeypatch) -> None:
    program = tmp_path / "mosquitto"
    program.write_text(f"#!/bin/sh\necho mosquitto version {version}\nexit 3\n")
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    check = doctor._mosquitto()
    assert check.good == good
    assert f"version {version}" in check.detail


@pytest.mark.emulation
@pytest.mark.parametrize("code", [errno.EPERM, errno.EINVAL], ids=["container", "chroot"])
def test_forbidden_mounts_give_one_sentence_and_no_traceback(code, tmp_path, monkeypatch, capfd) -> None:
    def mount(*_):
        ctypes.set_errno(code)
        return -1

    monkeypatch.setattr(processes._libc, "mount", mount)
    sentence = rf"cannot mount /: {os.strerror(code)} \(this container or chroot"
    with pytest.raises(Unavailable, match=sentence):
        doctor.choose_enforcer("auto", shared=False)
    with pytest.raises(Unavailable, match=sentence):
        Emulation().run(plan(line("ab"), {}, 1.0), tmp_path / "run")
    assert capfd.readouterr().err == ""
    assert not (tmp_path / "run").exists()
