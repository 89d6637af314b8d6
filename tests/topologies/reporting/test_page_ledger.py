"""The reasons of several runs, as the report merges them."""

from topologies.metrics.ledger.totals import Reason
from topologies.reporting.html.ledger import _reason_rows


def test_two_groups_with_the_same_words_keep_all_their_pairs():
    def reason(group, count):
        fates = {"late": count}
        return Reason(cause="fault", text="cam1 was down", count=count, fates=fates, kinds={}, group=group)

    (row,) = _reason_rows([[reason("fault:crash", 10)], [reason("fault:crash:cam1", 30)]], [1.0, 1.0], 100)
    assert (row.amount, row.share) == ("20", "20 %")
