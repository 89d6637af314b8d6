"""A guess leads to the right form, or to the valid names."""

import re
from pathlib import Path

import pytest
from typer.main import get_command
from typer.testing import CliRunner

from birdhouse.cli.app import app
from birdhouse.cli.commands import build_app
from gateway.mapreduce import jobs
from topologies import figures
from topologies.spec.profiles import link_profiles
from topologies.spec.validation.keys import spec_keys
from underlay.usual_words import USUAL_WORDS

SCHEMA = Path(__file__).parents[3] / "docs" / "spec.schema.json"


def names_in(command):
    for parameter in command.params:
        yield from parameter.opts if parameter.param_type_name == "option" else ()
    for name, inner in getattr(command, "commands", {}).items():
        yield name
        yield from (f"{name} {nested}" for nested in getattr(inner, "commands", {}))
        yield from names_in(inner)


def test_everything_that_a_usual_word_points_to_exists():
    existing = {*names_in(get_command(app)), *spec_keys(), *figures.COLUMNS, *jobs.names(), *link_profiles()}
    existing.update(key.rpartition(".")[2] for key in spec_keys())
    for job in jobs.names():
        existing.update(jobs.parameters_of(job))
    for choices in re.findall(r'"enum": \[(.*?)\]', SCHEMA.read_text(encoding="utf-8"), re.DOTALL):
        existing.update(re.findall(r'"(.*?)"', choices))
    targets = set(USUAL_WORDS)
    assert targets - existing == set()


@pytest.mark.parametrize(
    ("guess", "hint"),
    [
        ("comprae", "did you mean 'compare'?"),
        ("sweep", "did you mean 'compare'?"),
        ("sql", "did you mean 'job sql'?"),
        ("kv set", "did you mean 'put'?"),
        ("imports dance", "choose one of list, undo"),
        ("run --output x", "did you mean '--out'?"),
        ("run --topology ring", "did you mean '--set network.shape=VALUE'?"),
        ("run --interval 1", "did you mean '--set sensor.0.period_s=VALUE'?"),
        ("run --crash hub", "use a [[fault]] table"),
        ("compare --kill hub", "use a [[fault]] table"),
        ("campaign --kill hub", "--kill K: Replace the spec's faults with 0, 1, ... K crashes"),
        ("run --seeds 3", "--seeds is an option of `compare`"),
        ("run --fabric sim", "did you mean 'simulation'?"),
        ("fault degrade --loss 1", "did you mean '--set loss_ratio=VALUE'?"),
        ("job run hourly --window 1d", "did you mean '--set window=VALUE'?"),
        ("job run hourly a.csv", "--input FILE"),
    ],
)
def test_a_guess_is_refused_with_a_hint(guess, hint):
    arguments = guess.split()
    result = CliRunner().invoke(build_app(arguments), arguments, obj=build_app)
    assert result.exit_code == 2
    assert hint in result.stderr
