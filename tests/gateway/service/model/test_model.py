"""The model rejects wrong answers; otherwise the test of the service could not fail."""

import pytest

from tests.gateway.service.model.model import DEAD_LETTER, Item, Model, Row, Settings

OLD, NEW, DOUBTFUL, FOREIGN = (Row(Item("pond", "photograph", str(t), 10_000), t) for t in (2, 3, 1, 4))


@pytest.mark.parametrize(
    ("keep_bytes", "rows", "problem"),
    [
        pytest.param(None, [OLD, NEW], "", id="unacknowledged and absent"),
        pytest.param(None, [OLD, NEW, DOUBTFUL], "", id="unacknowledged and stored"),
        pytest.param(None, [NEW], "0 copies", id="lost"),
        pytest.param(None, [OLD, NEW, NEW], "2 copies", id="stored twice"),
        pytest.param(None, [OLD, NEW, FOREIGN], "never sent", id="invented"),
        pytest.param(None, [OLD, Row(NEW.item, 9)], "wrong time", id="misdated"),
        pytest.param(15_000, [NEW], "", id="oldest deleted"),
        pytest.param(15_000, [OLD], "0 copies", id="newest deleted"),
        pytest.param(15_000, [OLD, NEW], "under a limit", id="too little deleted"),
        pytest.param(25_000, [NEW], "0 copies", id="too much deleted"),
    ],
)
def test_the_model_judges_an_answer(keep_bytes, rows, problem):
    model = Model()
    model.configured(Settings(keep_bytes=keep_bytes))
    for row in (OLD, NEW, DOUBTFUL):
        model.sent(row.item, acknowledged=row != DOUBTFUL, t_event=row.t_event)
    problems = "\n".join([*model.violations(rows), *model.pending_deletions(rows)])
    assert problem in problems
    assert bool(problems) == bool(problem)


LETTER = Row(Item("", DEAD_LETTER, "digest"), 2)


@pytest.mark.parametrize(
    ("acknowledged", "rows", "problem"),
    [
        pytest.param(True, [LETTER], "", id="a dead letter"),
        pytest.param(True, [], "0 copies", id="acknowledged and thrown away"),
        pytest.param(True, [LETTER, OLD], "never sent", id="also stored"),
        pytest.param(False, [], "", id="refused"),
    ],
)
def test_an_acknowledged_message_that_is_no_reading_must_be_a_dead_letter(acknowledged, rows, problem):
    model = Model()
    model.sent_in_vain(OLD.item, LETTER.item, acknowledged=acknowledged, during_s=(1, 3))
    problems = "\n".join(model.violations(rows))
    assert problem in problems
    assert bool(problems) == bool(problem)
