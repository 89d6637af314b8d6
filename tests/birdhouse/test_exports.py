"""`import birdhouse` re-exports the public names lazily, and released import paths still work."""

import subprocess
import sys
from pathlib import Path
from pkgutil import resolve_name

import pytest

import birdhouse
import topologies
from underlay.renamed import MOVED_NAMES, RENAMED

MOVED = RENAMED | {  # and some modules below the packages that moved
    "gateway.api.app": "gateway.ingest.http.app",
    "gateway.api.reads": "gateway.ingest.http.endpoints.reads",
    "gateway.importing.losses": "gateway.imports.client.unit_clashes",
    "gateway.names.plan": "gateway.experiments.dns.plan",
    "topologies.build.experiment": "topologies.planning.experiment",
    "topologies.kv_service.service": "kv.service.service",
    "underlay.aggregates.extremes": "gateway.mapreduce.aggregates.extremes",
}
# Paths that the released manual or its users name, beyond those in tests/compat/released/python_names.txt.
DOCUMENTED = (
    "edge.coap",
    "edge.datasets:track",
    "gateway.api.app:make_app",
    "gateway.dashboard:CONTENT_SECURITY_POLICY",
    "gateway.names.plan:names_plan",
    "kv.redis.binding:Listener",
    "kv.redis.binding:redis_port",
    "kv.redis.router",
    "topologies.build.experiment:build_experiment",
    "topologies.captures:Frame",
    "topologies.job_results:read_jobs",
    "topologies.kv_service.service:load",
    "topologies.metrics.survivability",
    "topologies.schema",
    "topologies.cli:main",
)


def python(code):
    return subprocess.check_output([sys.executable, "-c", code], text=True).split()


def packages_loaded_by(code):
    loaded = python(f"import sys; before = set(sys.modules); {code}; print(*set(sys.modules) - before)")
    return {name.partition(".")[0] for name in loaded} - sys.stdlib_module_names


@pytest.mark.integration
def test_importing_loads_no_other_package():
    assert packages_loaded_by("import birdhouse; dir(birdhouse)") == {"birdhouse"}


@pytest.mark.integration
def test_a_name_loads_only_the_packages_that_it_needs():
    loaded = packages_loaded_by("from birdhouse import Node, Simulation")
    assert "underlay" in loaded
    assert not loaded & {"topologies", "gateway", "kv", "edge", "numpy", "matplotlib", "mininet"}


def test_type_checkers_see_the_objects_that_programs_get():
    typed, imported = {}, {}
    exec(Path(birdhouse.__file__).with_suffix(".pyi").read_text(), {}, typed)
    del typed["kv_commands"]  # a stub does not export what it imports without `as`
    exec("from birdhouse import *", {}, imported)
    assert imported == typed
    assert dir(birdhouse) == sorted(typed)


def test_topologies_has_all_the_names_that_it_lists():
    assert [name for name in topologies.__all__ if not hasattr(topologies, name)] == []


def test_an_unknown_name_is_an_attribute_error():
    with pytest.raises(AttributeError, match="no attribute 'compaer'"):
        _ = birdhouse.compaer


@pytest.mark.integration
@pytest.mark.parametrize("order", [1, -1], ids=["old name first", "new name first"])
def test_a_moved_module_is_one_object_under_both_names(order):
    pairs = [pair[::order] for pair in MOVED.items()]
    code = "\n".join(f"import {a} as a, {b} as b\nif a is not b: print({a!r})" for a, b in pairs)
    assert python(code) == []


@pytest.mark.parametrize("module", MOVED_NAMES)
def test_a_split_module_still_has_its_released_names(module):
    for new_module, names in MOVED_NAMES[module].items():
        for name in names:
            assert resolve_name(f"{module}:{name}") is resolve_name(f"{new_module}:{name}")
    assert not hasattr(resolve_name(module), "misspelt")


@pytest.mark.parametrize("path", DOCUMENTED)
def test_a_released_path_can_be_imported(path):
    assert resolve_name(path) is not None


@pytest.mark.integration
def test_a_moved_module_runs_under_its_released_name():
    assert b'"$defs"' in subprocess.check_output([sys.executable, "-m", "topologies.schema"])
