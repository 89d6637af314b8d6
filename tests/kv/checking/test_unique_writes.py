"""The check by zones agrees with the general search."""

from math import inf

from kv.checking.history import Call
from kv.checking.unique_writes import Access, find_conflict
from kv.operations import OK, Outcome
from tests.kv.checking.redis_histories import find_violation
from underlay.network import seeded


def test_random_histories_get_the_verdict_of_the_search():
    rng, verdicts = seeded(1, "histories"), []
    for _ in range(1500):
        times = [(start, start + 4 * rng.random()) for start in (6 * rng.random() for _ in range(6))]
        writes = [Access(n, a, inf if rng.random() < 0.2 else b) for n, (a, b) in enumerate(times[:3])]
        reads = [Access(rng.choice([None, 0, 1, 2]), *interval) for interval in times[3:]]
        calls = [
            Call("w", (b"SET", b"x", b"<%d>" % n), a, *([] if b == inf else [b, OK])) for n, a, b in writes
        ]
        calls += [
            Call("r", (b"GET", b"x"), a, b, Outcome(None if n is None else b"<%d>" % n)) for n, a, b in reads
        ]
        verdicts.append(find_conflict(writes, reads) is None)
        assert verdicts[-1] == (find_violation(calls) is None), (writes, reads)
    assert 100 < sum(verdicts) < 1400


def test_a_hot_key_needs_no_search():
    """Each of 20,000 writes overlaps 500 others."""
    writes = [Access(n, n, n + 500.5) for n in range(20_000)]
    reads = [Access(n, n + 0.1, n + 500.7) for n in range(20_000)]
    assert find_conflict(writes, reads) is None
    assert find_conflict(writes, [*reads, Access(3, 2000.2, 2000.3)]) is not None
