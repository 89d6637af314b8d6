"""What made-up runs show, and how it is worded."""

from topologies.reporting.answer.contenders import Contender, RunRow
from topologies.spec.question import QuestionSettings
from topologies.studies.questions import wording
from topologies.studies.questions.plan import AS_WRITTEN

RANKS = QuestionSettings(asks="?", figures={"scheduled_ratio": "delivery", "bytes_on_air": "bytes"})
ORDER = QuestionSettings(asks="?", yes_if={"In order?": {"reordered": 0}})


def choice(name, **columns):
    rows = [dict(zip(columns, values, strict=True)) for values in zip(*columns.values(), strict=True)]
    return Contender(name, [RunRow(name, {}, seed, 1.0, row) for seed, row in enumerate(rows)])


def cheap_and_dear(cheap_shares, dear_shares=(1.0,) * 4):
    return [
        choice("cheap", scheduled_ratio=cheap_shares, bytes_on_air=[100] * 4),
        choice("dear", scheduled_ratio=dear_shares, bytes_on_air=[900] * 4),
    ]


def said(question, base, **cases):
    return dict(wording.lines(question, {AS_WRITTEN: base, **cases}))


def test_a_later_figure_decides_only_between_equals():
    found = said(
        RANKS, cheap_and_dear([1.0] * 4), loss=cheap_and_dear([0.5] * 4), calm=cheap_and_dear([1.0] * 4)
    )
    assert found["Answer"].startswith("The best is cheap.")
    assert "up to 53 % of all seeds" in found["Confidence"]  # 1 - 0.05 ** (1 / 4)
    assert "100 B (dear 900 B)" in found["Answer"]
    assert found["Answer flips"].startswith("With loss: The best is dear.")
    assert found["Same winner"] == "With calm. In delivery: 100 % in each."


def test_cost_does_not_decide_while_delivery_is_in_doubt():
    far_but_unsure = cheap_and_dear([1.0, 1.0, 1.0, 0.2])
    alike_by_chance = cheap_and_dear([1.0, 0.2, 1.0, 0.2], [0.2, 1.0, 0.2, 1.0])
    for choices in (far_but_unsure, alike_by_chance):
        assert said(RANKS, choices)["Answer"].startswith(
            "There is no significant difference between cheap and dear."
        )


def test_nobody_wins_by_cost_if_nothing_is_delivered():
    assert said(RANKS, cheap_and_dear([0.0] * 4, [0.0] * 4))["Answer"].startswith("It is a draw")


def test_a_choice_does_not_win_by_lacking_the_figure_in_its_bad_runs():
    answer = said(RANKS, cheap_and_dear([1.0, None, None, 1.0], [0.9] * 4))["Answer"]
    assert answer.startswith("Too little data to rank")
    assert "not measured in every run of cheap" in answer


def test_an_infinite_latency_loses():
    question = QuestionSettings(asks="?", figures={"latency_p99_s": "latency"})
    choices = [
        choice(name, latency_p99_s=[0.1, last], expected=[9, 9]) for name, last in (("a", None), ("b", 5))
    ]
    assert said(question, choices)["Answer"].startswith("The best is b.")


def test_one_run_is_enough_for_no_and_a_missing_figure_is_no_yes():
    columns = {"a": [0, 0, 0], "b": [0, 3, 0], "c": [0, None, 0]}
    choices = [choice(name, reordered=values) for name, values in columns.items()]
    found = said(ORDER, choices, calm=[choice(name, reordered=[0] * 3) for name in columns])
    assert found["Answer"] == "In order? Yes for a. No for b (in 1 of 3 runs, else yes). Unknown for c."
    assert found["Answer flips"] == "With calm: In order? Yes for b and c."


def test_an_infinite_latency_is_not_below_a_bound():
    question = QuestionSettings(asks="?", yes_if={"Fast?": {"latency_p50_s": "<= 1"}})
    assert said(question, [choice("a", latency_p50_s=[None], expected=[9])])["Answer"] == "Fast? No for a."


def test_nothing_is_said_to_turn_round_from_an_answer_in_doubt():
    found = said(RANKS, cheap_and_dear([1.0, 1.0, 1.0, 0.2]), loss=cheap_and_dear([0.5] * 4))
    assert "the answer itself is undecided" in found["Answer flips"]
    found = said(RANKS, cheap_and_dear([1.0] * 4), loss=cheap_and_dear([1.0, 1.0, 1.0, 0.2]))
    assert found["Answer flips"].startswith("Perhaps")


def test_a_broken_promise_is_said_whatever_was_asked():
    found = said(ORDER, [choice("a", reordered=[0], verdict=["broken"], lost=[2])])
    assert "acknowledged data was lost" in found["Broken"]


def test_order_is_unknown_if_nothing_arrives_and_that_turns_nothing_round():
    def arriving(share):
        return [choice("a", reordered=[0], delivery_ratio_ever=[share])]

    found = said(ORDER, arriving(1.0), silence=arriving(0.0))
    assert found["Changes"] == "With silence: In order? Unknown for a."
    assert found["Answer flips"] == "In none of these cases."


def test_a_choice_that_is_ruled_out_before_a_worse_one_is_explained():
    shares = {"best": [0.9, 0.8], "steady": [0.8, 0.7], "erratic": [0.9, 0.1]}
    choices = [choice(name, scheduled_ratio=values) for name, values in shares.items()]
    assert "the smaller lead over steady is significant" in said(RANKS, choices)["Answer"]
