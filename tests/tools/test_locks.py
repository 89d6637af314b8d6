"""The lock files agree with each other and with pyproject.toml, on each platform."""

import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tools.lock_markers import rewrite

ROOT = Path(__file__).parents[2]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
OPTIONAL = {"duckdb", "rocksdict", "uvloop"}

locks = pytest.mark.parametrize("lock", sorted(path.name for path in ROOT.glob("requirements*.lock")))
platforms = pytest.mark.parametrize(
    ("platform", "without_wheel"),
    [
        ("linux x86_64 3.11", set()),
        ("linux aarch64 3.14", set()),
        ("linux x86_64 3.15", {"rocksdict"}),
        ("linux armv7l 3.11", OPTIONAL),
        ("darwin arm64 3.13", set()),
        ("darwin x86_64 3.13", set()),
        ("win32 AMD64 3.12", {"uvloop"}),
        ("win32 ARM64 3.12", {"rocksdict", "uvloop"}),
    ],
)


def applying(lines, platform):
    system, machine, python = platform.split()
    values = {"sys_platform": system, "platform_machine": machine}
    values |= {"python_version": python, "python_full_version": f"{python}.0"}
    return [
        requirement
        for requirement in map(Requirement, lines)
        if not requirement.marker or requirement.marker.evaluate(values)
    ]


def locked(name, platform):
    lines = [
        line.rstrip(" \\") for line in (ROOT / name).read_text().splitlines() if not line.startswith(" ")
    ]
    return {
        requirement.name: str(requirement.specifier).removeprefix("==")
        for requirement in applying(lines, platform)
    }


@platforms
def test_only_packages_without_a_wheel_are_left_out(platform, without_wheel):
    assert (
        OPTIONAL - {requirement.name for requirement in applying(PROJECT["dependencies"], platform)}
        == without_wheel
    )
    assert OPTIONAL - set(locked("requirements.lock", platform)) == without_wheel


@platforms
def test_the_locks_satisfy_the_project(platform, without_wheel):
    user, dev = locked("requirements.lock", platform), locked("requirements-dev.lock", platform)
    for lock in ROOT.glob("requirements*.lock"):
        assert locked(lock.name, platform).items() <= dev.items(), lock.name
    assert not {"pytest", "mypy", "ruff", "mkdocs", "distributed"} & set(user)
    extras = [line for extra in PROJECT["optional-dependencies"].values() for line in extra]
    for lines, versions in ((PROJECT["dependencies"], user), (extras, dev)):
        for requirement in applying(lines, platform):
            if requirement.name != "birdhouse":
                assert requirement.specifier.contains(
                    versions[canonicalize_name(requirement.name)], prereleases=True
                ), requirement


@locks
def test_no_marker_fails_on_a_release_candidate(lock):
    """The pip of Ubuntu 22.04 would skip these packages. `make lock` rewrites their markers."""
    assert [line for line in (ROOT / lock).read_text().splitlines() if "python_full_version" in line] == []


@pytest.mark.parametrize(
    ("full_version", "minor_version"),
    [
        ("< '3.12'", "< '3.12'"),
        (">= '3.12'", ">= '3.12'"),
        ("== '3.12.*'", "== '3.12'"),
        ("!= '3.12.*'", "!= '3.12'"),
        ("< '3.11.3'", "<= '3.11'"),
        ("<= '3.11'", "<= '3.11'"),
    ],
)
def test_rewriting_changes_only_the_comparison(full_version, minor_version):
    entry = "numpy==2.4.6 ; {} and sys_platform == 'linux' \\\n    --hash=sha256:00\n"
    rewritten = rewrite(entry.format(f"python_full_version {full_version}"))
    assert rewritten == entry.format(f"python_version {minor_version}")


@pytest.mark.parametrize("comparison", [">= '3.11.3'", "> '3.11'", "== '3.14.1'", "!= '3.14.1'"])
def test_rewriting_refuses_a_marker_that_could_select_two_versions(comparison):
    with pytest.raises(ValueError, match="cannot express"):
        rewrite(f"networkx==3.7 ; python_full_version {comparison}")
