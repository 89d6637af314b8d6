"""The API, the report and notebooks show the same diagnostics, and the result screen does not repeat them."""

import re

import pytest

from tests.topologies.made_up_runs import arrived, made, manifest, write_run
from tests.topologies.reporting.pages import page
from topologies.reporting.diagnostics import diagnostics_of
from topologies.reporting.shown_runs import shown_runs
from topologies.reporting.terminal.screen import screen
from topologies.results import Comparison, Run
from underlay.diagnostics import Diagnostic

WARNING = Diagnostic("slow-link", "warning", "<b> is slow", "Raise its rate.", architectures=("star",))
ASSUMPTION = Diagnostic("no-walls", "assumption", "there are no walls")


def run_in(folder, **changes):
    records = [made(20.0, "cam1:0"), arrived(21.0, "cam1:0")]
    return write_run(folder, records, manifest(diagnostics=(WARNING, ASSUMPTION), **changes))


@pytest.mark.parametrize("has_sensors", [True, False])
def test_the_report_separates_warnings_from_assumptions(tmp_path, has_sensors):
    text = page([run_in(tmp_path / "run", has_sensors=has_sensors)], tmp_path / "report.html")
    lists = dict(re.findall(r'id="(warnings|assumptions)"(.*?)</ul>', text, re.DOTALL))
    codes = {name: re.findall("<code>(.*?)</code>", items) for name, items in lists.items()}
    assert codes == {"warnings": [WARNING.code], "assumptions": [ASSUMPTION.code]}
    assert "&lt;b&gt; is slow (star). Raise its rate." in lists["warnings"]


def test_a_notebook_shows_warnings_and_the_screen_does_not(tmp_path):
    run = Run(run_in(tmp_path))
    assert run.diagnostics == (WARNING, ASSUMPTION)
    assert "warning[slow-link]" in run._repr_html_()
    assert not any("is slow" in line.plain for line in screen(shown_runs([tmp_path]), tmp_path))


def test_diagnostics_are_grouped_under_the_names_of_their_runs(tmp_path):
    runs = shown_runs([run_in(tmp_path / "a"), run_in(tmp_path / "b")], ["near", "far"])
    assert [diagnostic.architectures for diagnostic in diagnostics_of(runs)] == [("near", "far"), ()]


def test_a_spec_ignores_a_code_only_for_its_own_runs(tmp_path):
    quiet = run_in(tmp_path / "quiet", ignore=(WARNING.code,))
    assert Run(quiet).diagnostics == (ASSUMPTION,)
    assert WARNING in diagnostics_of(shown_runs([quiet, run_in(tmp_path / "other")]))


def test_a_comparison_without_a_finished_run_is_incomplete(tmp_path):
    (tmp_path / Comparison.FILE).write_text("[]")
    (tmp_path / Comparison.INCOMPLETE).write_text("Stopped after 0 of 3 runs.")
    assert [diagnostic.code for diagnostic in Comparison(tmp_path).diagnostics] == ["incomplete-comparison"]
