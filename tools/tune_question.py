"""Prints the settings for the cases of `question architecture`: `python -m tools.tune_question [CASE ...]`.

They are those that `compare --tune` chooses. That takes minutes, so the question's file stores them.
"""

from __future__ import annotations

import sys
from operator import attrgetter
from typing import Any

from msgspec.structs import replace

from topologies.running.runner import quiet
from topologies.spec.model import Spec
from topologies.spec_source import source_of
from topologies.studies.questions import file_of
from topologies.studies.questions.plan import AS_WRITTEN, plan_question, setting_text
from topologies.studies.tuning.candidates import Planner
from topologies.studies.tuning.choosing import choose

FILE = file_of("architecture")
FIRST_SEED = 51
"""The question reports on other seeds."""
SEEDS = 2


def chosen_settings(case: str) -> dict[str, Any]:
    """Tune one case, starting from the default options. Return those that change."""
    plan = plan_question(FILE, seeds=1, cases=[] if case == AS_WRITTEN else [case])
    architectures = tuple(plan.cells[case])
    defaults = {name: getattr(Spec(), name) for name in architectures}
    untuned = replace(plan.runs[-1].spec, architectures=architectures, **defaults)
    chosen = choose(Planner(source_of(untuned), {}, FIRST_SEED, SEEDS), quiet, workers=1)
    settings = {key: value for choice in chosen.values() for key, value in choice.settings.items()}
    return {key: value for key, value in settings.items() if value != attrgetter(key)(untuned)}


def main(cases: list[str]) -> None:
    for case in cases or plan_question(FILE, seeds=1).cells:
        settings = [setting_text(key, value) for key, value in chosen_settings(case).items()]
        print(f"{case}: {', '.join(settings) or 'the defaults'}", flush=True)


if __name__ == "__main__":
    main(sys.argv[1:])
