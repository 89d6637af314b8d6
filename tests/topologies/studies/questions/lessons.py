"""What each bundled question teaches, without the numbers that depend on the seeds and the duration."""

from fnmatch import fnmatchcase

from topologies.studies.questions.plan import AS_WRITTEN

HEADINGS = ("Answer", "Answer flips", "Changes", "Same answer", "Undecided", "Caution", "Broken")

LESSONS = {
    "connect": [
        "Answer: The best is caching.",
        "Answer flips: With the hub down for 10 s, the best is gossip.",
    ],
    "one-failure": [
        "Answer: The on-time rate falls from 100 % to * for star, * for caching*gossip",
        "Changes: With route repair in 1 s, the on-time rate rises to * for star",
    ],
    "many-failures": ["Answer: *14.5 s, the on-time rate among survivors falls to * for star"],
    "cascade": [
        "Answer: Yes for gossip; no for star and caching.",
        "Answer flips: With relays that bear ten times their load, the answer is yes for star and caching.",
        "Same answer: With route repair in 14.5 s.",
    ],
    "unpredictable": ["Answer: The on-time rate falls from 100 % to * for star"],
    "long-after": ["Answer: The on-time rate falls from 100 % to * for star, * for caching*gossip"],
    "order": [
        "Answer: For each sensor? Yes for star; no for caching and gossip.*Across devices? No.",
        "Answer flips: With links without loss or jitter, *For each sensor?* is yes for caching.",
    ],
    "correctness": [
        "Answer: *unaltered? Yes.*ended? Yes for star, caching and gossip; no for unconfirmed.",
        "Answer flips: With one disk instead of replicas, *unaltered?* is no for star and unconfirmed.",
    ],
    "propagation": ["Answer: *rate is 0 % for leader*ten writes a second, the stale read rate rises"],
    "replication": [
        "Answer: It is a draw between primary-backup, paxos and sharded.",
        "Answer flips: With two crashes, 3 s apart, the best is primary-backup.",
        "Same answer: With two crashes at once.",
    ],
    "elasticity": ["Answer: Yes.", "Answer flips: With all calls on one key, the answer is no."],
    "bottleneck": [
        "Answer: The limit is the processor of store? (leader of g1)",
        "Answer flips: With all keys equally popular, the limit for 6-hosts is 2 processors",
        "Answer flips: *one slow machine, *for 12-hosts is the processor of the sink",
    ],
    "placement": [
        "Answer: The best is shards.",
        "Answer flips: With two hosts destroyed, the best is everywhere.",
    ],
    "storage-media": [
        "Answer: *ssd*. Availability",  # hdd may be too close to tell
        "*: With new disks, and hosts 50 ms apart, the best is hdd.",
    ],
    "aggregation": [
        "Answer: The best is on-the-way.",
        "Answer flips: With one reading in each 5 s, the best is MapReduce.",
        "Answer flips: *in each window of the job, the best is raw.",
    ],
    "architecture": ["Answer: It is a draw between star, caching and gossip."],
    "roaming": ["Answer: Yes.", "Answer flips: With a radio that needs 6 s to be steered, the answer is no."],
}
"""How each concluding line of the answer starts, as a shell pattern."""
STAR_SUFFERS_MOST = {
    "one-failure": "scheduled_ratio",
    "many-failures": "survivors_delivery_ratio",
    "unpredictable": "scheduled_ratio",
    "long-after": "scheduled_ratio",
}
"""The effects whose lesson lies in the order of the numbers, each with its figure."""


def assert_tuned_architectures_are_close(answer):
    """Several cases lie near the limit of a tie, so their winners are no part of the lesson."""

    def values(case, figure):
        return [means[figure] for means in answer.means[case].values()]

    assert not {"Caution", "Broken"} & dict(answer.lines).keys()
    for case in (AS_WRITTEN, "30 viewers each"):
        loads = values(case, "source_load_kbps")
        assert max(loads) < 1.3 * min(loads)
    for figure in ("scheduled_ratio", "viewer_fresh_ratio"):
        assert min(values("the hub down for 15 s", figure)) > 0.95
    assert answer.leaders["small readings"] == ["caching"]
    for case in ("the uplink down", "sleeping sensors on batteries"):
        assert answer.leaders[case] == ["star", "caching", "gossip"]


def assert_lesson(name, answer):
    if name == "architecture" and "small readings" in answer.means:  # its cases ran, not its lessons
        assert_tuned_architectures_are_close(answer)
        return
    lines = [f"{heading}: {text}" for heading, text in answer.lines if heading in HEADINGS]
    assert len(lines) == len(LESSONS[name]), answer.text()
    for line, pattern in zip(lines, LESSONS[name], strict=True):
        assert fnmatchcase(line, f"{pattern}*"), answer.text()
        assert "may be chance" not in line
    if name == "storage-media":
        assert "sd-card" not in answer.leaders[AS_WRITTEN]
    if name in STAR_SUFFERS_MOST:
        rates = {choice: means[STAR_SUFFERS_MOST[name]] for choice, means in answer.means[AS_WRITTEN].items()}
        assert rates["star"] < min(rates["caching"], rates["gossip"])
