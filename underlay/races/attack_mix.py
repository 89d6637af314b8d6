"""Chooses, once for each seed, which attacks the `adversary` uses and how often.

With all faults at once, a protocol would rarely get far enough to go wrong. So each seed enables only some
attacks (Groce et al., "Swarm Testing", ISSTA 2012). Half of the seeds are *quiet*. They concentrate on
quorums, because further faults would hide what those attacks achieve. The other seeds are *noisy*. They also
attack randomly chosen kinds of step and message.

Each setting is drawn from a short list. A 0 in the list switches the attack off for some seeds, and a
repeated value is more likely. The values are heuristics. The adversary stays correct with any others, but
finds bugs sooner or later. Changing a list, or the order of the draws, changes the schedule of every seed.

A family of faults that the caller has not asked for gets the probability 0:

>>> mix = draw_mix(Schedule(seed=1), server_count=3, families=["restarts"], timeout_s=0.5)
>>> mix.isolate_after_reply_ratio, mix.bare_majority_ratio, mix.client_fault_ratio
(0.0, 0.0, 0.0)
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Literal, NamedTuple

from underlay.network import seeded
from underlay.races.schedule import Schedule

Action = Literal["isolate", "cut-link", "pause", "reboot", "outage", "blackout"]
"""What can happen to a server in the middle of a step.

- `isolate` cuts off a minority that includes the server. `cut-link` cuts it off from one other server.
- `pause` freezes it for a while, and keeps its memory.
- `reboot` crashes it for an instant, and `outage` for a while. `blackout` reboots all servers at once.
"""

_ACTIONS_BY_FAMILY: dict[str, tuple[Action, ...]] = {
    # An action that is listed twice is twice as likely.
    "partitions": ("isolate", "isolate", "cut-link", "pause"),
    "restarts": ("reboot", "reboot", "outage", "blackout"),
}
_ACTIONS_MAX = 4
"""A seed uses at most this many entries of the lists above."""
_NOISY_SEED_RATIO = 0.5
_STEPS_PER_SERVER = (100, 200, 400)
"""The possible lengths of an attack. More servers take more steps for the same progress."""
_BASE_SPAN_TIMEOUTS = (0.2, 1)
"""With the short span, a fault ends before the protocol's timeout. With the long one, a cut outlasts it."""


class AttackMix(NamedTuple):
    """The attacks of one seed. Each `_ratio` is a probability."""

    steps: int
    """The length of the attack."""
    actions: list[Action]
    """The actions that targeted and random steps get."""
    targeted_step_ratio: float
    """That a kind of step is a target, which gets the same action again and again."""
    random_step_ratio: float
    """That any other step gets a random action."""
    isolate_after_reply_ratio: float
    """That a server is cut off in a step in which it answers a client."""
    timer_grid_s: float
    """Long timers are postponed to the next multiple of this time, so they collide. 0 leaves them alone."""
    reboot_after_answer_ratio: float
    """That a server reboots in a step in which it answers a message."""
    bare_majority_ratio: float
    """That the messages of a step reach only a bare majority of the servers in time."""
    replay_ratio: float
    """That old messages arrive again after a step."""
    random_message_ratio: float
    """That a message between servers is lost, held or delayed, although its type is no target."""
    targeted_type_ratio: float
    """That a type of message between servers is a target, which gets the same fault again and again."""
    duplicate_ratio: float
    """That a message between servers is duplicated, if no other attack applies to it."""
    client_fault_ratio: float
    """That a message from or to a client gets a fault."""
    base_span_s: float
    """The unit for the duration of cuts, pauses and outages."""


def draw_mix(schedule: Schedule, server_count: int, families: Collection[str], timeout_s: float) -> AttackMix:
    """Draw the attacks of the schedule's seed. All variations of a seed have the same mix."""
    rng = seeded(schedule.seed, "mix")
    is_noisy = rng.random() < _NOISY_SEED_RATIO
    steps = round(rng.choice(_STEPS_PER_SERVER) * server_count * schedule.length_ratio)

    allowed_actions: list[Action] = []
    for family, family_actions in _ACTIONS_BY_FAMILY.items():
        if family in families:
            allowed_actions += family_actions
    action_count = min(len(allowed_actions), rng.randint(1, _ACTIONS_MAX))
    actions = rng.sample(allowed_actions, action_count)

    targeted_step_ratio = random_step_ratio = 0.0
    if actions and is_noisy:
        targeted_step_ratio = rng.choice((0.15, 0.4))
        # This applies to each of hundreds of steps, so 1 % gives a few faults in an attack.
        random_step_ratio = rng.choice((0, 0.01))

    def draw(family: str, *, quiet: Sequence[float], noisy: Sequence[float]) -> float:
        """Draw one of the values for this kind of seed. The result is 0 if the family is disabled."""
        value = rng.choice(noisy if is_noisy else quiet)
        return value if family in families else 0.0

    return AttackMix(
        steps=steps,
        actions=actions,
        targeted_step_ratio=targeted_step_ratio,
        random_step_ratio=random_step_ratio,
        # A quiet seed always isolates a server that has replied, and always reaches only a bare majority.
        isolate_after_reply_ratio=draw("partitions", quiet=(1,), noisy=(0, 0.3, 1)),
        timer_grid_s=draw("partitions", quiet=(0, 0.5, 1), noisy=(0, 0, 0.5)) * timeout_s,
        # A noisy seed has many other faults, so it gets fewer reboots and replays than a quiet one.
        reboot_after_answer_ratio=draw("restarts", quiet=(0, 0.1, 0.3), noisy=(0, 0.03, 0.1)),
        bare_majority_ratio=draw("loss", quiet=(1,), noisy=(0, 0.7)),
        replay_ratio=draw("loss", quiet=(0.1, 0.4), noisy=(0, 0.1)),
        # The next three are the noise. A quiet seed has little or none of it.
        random_message_ratio=draw("loss", quiet=(0, 0, 0.1), noisy=(0, 0.1, 0.3)),
        targeted_type_ratio=draw("loss", quiet=(0,), noisy=(0, 0.3)),
        duplicate_ratio=draw("loss", quiet=(0,), noisy=(0, 0.3)),
        # The family `resends` attacks only the clients' messages, so it does that in every seed.
        client_fault_ratio=max(
            draw("loss", quiet=(0,), noisy=(0, 0.1, 0.3)),
            draw("resends", quiet=(0.2,), noisy=(0.5,)),
        ),
        base_span_s=rng.choice(_BASE_SPAN_TIMEOUTS) * timeout_s,
    )
