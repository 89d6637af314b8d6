"""Diagnostics are grouped without losing a finding, shown once, and can be ignored."""

import msgspec

from underlay.diagnostics import Diagnostic, Rule, collecting, grouped, report, visible

SLOW = Rule("slow", "warning", "A link is slow.")
GUESS = Rule("guess", "assumption", "A value was assumed.")


def test_the_text_has_location_message_subjects_and_hint():
    slow = SLOW(
        "too slow", "Send less.", file="a.toml", key="link[0]", subjects="abcde", architectures=["star"]
    )
    assert (
        slow.labelled() == "warning[slow]: a.toml: link[0]: too slow (a, b, c and 2 more; star). Send less."
    )
    assert msgspec.json.decode(msgspec.json.encode(slow), type=Diagnostic) == slow


def test_cases_of_one_problem_are_shown_by_the_worst():
    mild = SLOW("twice", subjects=["a"], architectures=["star"], magnitude=2)
    bad = SLOW("tenfold", subjects=["b"], architectures=["gossip"], magnitude=10)
    (merged,) = grouped([mild, bad])
    assert (merged.message, merged.subjects) == ("tenfold", ("b", "a"))
    assert merged.architectures == ("star", "gossip")


def test_distinct_findings_stay_apart():
    diagnostics = (SLOW("x"), SLOW("y"), SLOW("x", key="k"), SLOW("x", file="f"), GUESS("x"))
    assert grouped(diagnostics * 2) == diagnostics


def test_a_case_that_affects_all_architectures_is_not_narrowed_by_another():
    assert grouped([SLOW("x", architectures=["star"]), SLOW("x")]) == (SLOW("x"),)


def test_a_command_shows_a_problem_once_and_keeps_all_its_subjects():
    shown = []
    with collecting(shown.append) as command:
        report([SLOW("x", subjects=["a"])])
        with collecting():
            report([SLOW("x", subjects=["b"])])
    assert shown == [SLOW("x", subjects=["a"])]
    assert command.diagnostics == (SLOW("x", subjects=["a", "b"]),)


def test_an_ignored_code_is_hidden_only_during_its_command():
    both, shown = (SLOW("x"), GUESS("y")), []
    with collecting(shown.append, ignored=["slow"]) as command:
        report(both)
        assert visible(both) == command.diagnostics == tuple(shown) == (GUESS("y"),)
    assert visible(both) == both


def test_only_warnings_are_logged_by_default(caplog):
    report([SLOW("x"), GUESS("y")])
    assert caplog.messages == ["warning[slow]: x"]


def test_choices_and_cases_are_listed_apart_from_devices():
    one = Diagnostic("far", "warning", "too far", subjects=("cam1",), choices=("a",))
    other = Diagnostic("far", "warning", "too far", subjects=("cam2",), choices=("b",), cases=("rain",))
    first, second = grouped([one, other])
    assert str(first) == "too far (cam1; choice 'a')"
    assert str(second) == "too far (cam2; choice 'b'; case 'rain')"
