"""Draws faults in reaction to what the nodes do.

A fault at a random time rarely hits the short moment in which a protocol is vulnerable. So the `runner` shows
the adversary each step, timer and message, and the adversary answers with a fault or with None.

A *step* is one call of a handler. Its kind is the type of its input, the types that it sent, and whether it
wrote. For example, "got a Promise, sent Accept" is a new leader. The adversary can thus attack new leaders
without knowing Paxos. These attacks serve for any protocol:

- A server that answers a client is cut off at once, so the others must find out what it has decided.
- A message to several servers reaches only a bare majority.
- A server that has answered a message crashes, so it must have stored what it has promised.
- A message is held, or replayed, when it can be mistaken for a fresh one (`network`).
- Long timers end together, because their devices pause until then. So candidates collide.

`attack_mix` chooses which of these attacks a seed uses. The constants here are heuristics that shape a single
fault. Changing one of them, or the order of the random draws, changes the schedule that a seed gives.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable, Mapping, Sequence
from random import Random
from typing import NamedTuple

from underlay.messages import Message
from underlay.network import seeded
from underlay.races.attack_mix import Action, draw_mix
from underlay.races.network import REPLAYED_MAX
from underlay.races.schedule import Fault, Kind, Schedule

FAMILIES = ("resends", "loss", "partitions", "restarts")

# Steps

_TARGETED_STEP_HIT_RATIOS = (0.3, 0.7)
"""How often a targeted kind of step gets its action. It is below 1, so that the step sometimes succeeds."""
_FREQUENT_STEP_FACTOR = 0.05
"""Lowers that ratio for a frequent step, such as a heartbeat. Otherwise its faults would never end."""
_FREQUENT_STEP_REBOOT_FACTOR = 0.3
"""The same for a reboot. It is over at once, so the protocol can bear more of them."""

# Crashes, pauses and cuts

_REBOOT_S = 0.001
"""Shorter than the delay of a message, so a rebooted server still gets the messages that were sent to it."""
_SPAN_FACTORS = (1, 5)
"""A cut lasts between these multiples of the mix's `base_span_s`."""
_STOP_SPAN_RATIO = 0.5
"""A pause or an outage lasts this share of the time of a cut."""
_SAME_MINORITY_RATIO = 0.5
"""How often an isolated server joins the previous minority, instead of random servers."""
_TWO_WAY_CUT_WEIGHT = 8
"""Of ten cuts, eight close both directions. One closes only the way out, and one only the way in."""

# Timers

_LONG_TIMER_DIVISOR = 3
"""A timer is long if it lasts at least a third of the timeout. This spares short ones, such as heartbeats."""
_TIMER_JITTER_S = 0.004
"""Colliding timers differ by up to this time, which is the least delay of a message. Any can be first."""

# Messages

_MESSAGE_FAULTS: tuple[Kind, ...] = ("lose", "lose", "delay", "hold", "hold", "duplicate")
"""A fault that is listed twice is twice as likely."""
_WITHHOLDING_FAULTS: tuple[Kind, ...] = ("lose", "hold", "delay")
"""The faults that keep a message from arriving in time."""
_TARGETED_TYPE_HIT_RATIOS = (0.3, 0.5, 0.8)
"""How often a message of a targeted type gets its fault. It is below 1, so that a retry can succeed."""
_BELOW_MAJORITY_RATIO = 0.3
"""How often one more server is left out, so that the others are too few for a majority."""
_HOLD_TIMEOUTS = (0, 0.1, 1)
"""The possible minimum waits of a held message, in timeouts."""
_SKIPPED_CHANCES_RATE = 0.7
"""The rate of an exponential distribution: a held message takes each chance to arrive with about 50 %."""
_DELAY_TIMEOUTS_MAX = 2
_DELAY_EXPONENT = 3
"""A delay is the maximum times a random share to this power. Half of the delays are below a quarter of the
timeout, and a fifth exceed the timeout."""
_REPLAY_ANY_TYPE_RATIO = 0.2
"""How often a replay may use any type of message, and not only one that is related to the step."""


class Step(NamedTuple):
    """One call of a node's handler."""

    address: str
    cause: Hashable
    """The type of its message, or the name of its handler."""
    sent: tuple[type, ...]
    """The types of the messages that it sent, each once."""
    wrote: bool


class _StepTarget(NamedTuple):
    """The action for one kind of step, and how often such a step gets it."""

    action: Action
    hit_ratio: float


class _TypeTarget(NamedTuple):
    """The fault for one type of message, and how often such a message gets it."""

    fault: Kind
    hit_ratio: float


class Adversary:
    """Decides the faults of one attack. `Races.attack` describes `families` and `reliable`."""

    def __init__(
        self,
        schedule: Schedule,
        now_s: float,
        servers: Sequence[str],
        families: Collection[str],
        reliable: Collection[str],
        timeout_s: float,
    ) -> None:
        self._servers = servers
        self._reliable = reliable
        self._timeout_s = timeout_s
        self._seed = schedule.seed
        self._rng = seeded(schedule.seed, "faults", schedule.variation, now_s)
        self._mix = draw_mix(schedule, len(servers), families, timeout_s)
        self.steps = self._mix.steps
        """The length of the attack."""
        self._step_targets: dict[Hashable, _StepTarget | None] = {}
        self._type_targets: dict[type, _TypeTarget | None] = {}
        """For each kind of step and type of message so far, its attack. None means that it is no target."""
        self._last_taken_s: dict[Step, float] = {}
        self._minority: list[str] = []
        """The servers that the latest cut has isolated."""
        self._cut_until_s = 0.0
        self._stopped_until_s = 0.0
        """When the latest pause or outage ends."""

    def at_step(self, step: Step, device: str, effects: int, now_s: float, *, replied: bool) -> Fault | None:
        """Draw the fault that interrupts a server's step.

        `effects` counts the step's messages and its commit. `replied` says whether it has answered a client.
        """
        rng = self._rng
        action = self._targeted_action(step, now_s)
        if not action and rng.random() < self._mix.random_step_ratio:
            action = rng.choice(self._mix.actions)
        if not action and _is_answer(step, effects) and rng.random() < self._mix.reboot_after_answer_ratio:
            action = "reboot"
        if not action and replied and rng.random() < self._mix.isolate_after_reply_ratio:
            action = "isolate"
        if not action:
            return None
        fault = self._fault_of(action, device, now_s)
        if fault is None:
            return None
        # The fault comes before all effects, after all of them (twice as likely), or at a random place.
        random_place = rng.randint(0, effects)
        return fault._replace(place=rng.choice((0, effects, effects, random_place)))

    def replay(self, step: Step, old: Callable[[], Mapping[type[Message], type | None]]) -> Fault | None:
        """Draw the old messages that arrive again after a step. `old` is `Network.old_types`."""
        rng = self._rng
        if rng.random() >= self._mix.replay_ratio:
            return None
        old_types = old()
        # An old message is confusing if it answers what the step has asked, or looks like the step's input.
        confusing = [kind for kind, asked in old_types.items() if asked in step.sent or kind is step.cause]
        # A node that has just started may mistake any old message for a fresh one.
        if step.cause == "on_start" or rng.random() < _REPLAY_ANY_TYPE_RATIO:
            confusing = list(old_types)
        if not confusing:
            return None
        return Fault("replay", place=rng.randint(1, REPLAYED_MAX), message_type=rng.choice(confusing))

    def at_timer(self, delay_s: float, now_s: float) -> Fault | None:
        """Draw the pause that makes a server's timer collide with others. It was set for `delay_s`.

        For example, with a grid of 0.5 s, timers that are due at 1.1 s and 1.4 s both fire just after 1.5 s.
        """
        grid_s = self._mix.timer_grid_s
        if not grid_s or delay_s < self._timeout_s / _LONG_TIMER_DIVISOR:
            return None
        until_grid_s = -now_s % grid_s
        return Fault("pause", until_grid_s + self._rng.random() * _TIMER_JITTER_S)

    def left_out(self, reached: Sequence[str]) -> Sequence[str]:
        """Choose the servers among `reached` that get a step's messages late or never.

        Half of them are left out. For example, the sender and two of four others are a bare majority of five.
        """
        rng = self._rng
        if rng.random() >= self._mix.bare_majority_ratio:
            return ()
        count = len(reached) // 2
        # With only two receivers, leaving out one more would leave nobody.
        if len(reached) > 2 and rng.random() < _BELOW_MAJORITY_RATIO:
            count += 1
        return rng.sample(reached, count)

    def at_message(self, kind: type, *, among_servers: bool, is_left_out: bool) -> Fault | None:
        """Draw the fault of one message. `is_left_out` says whether `left_out` has chosen its receiver."""
        rng = self._rng
        target = self._target_of_type(kind)
        if not among_servers:
            fault, hit_ratio = rng.choice(_MESSAGE_FAULTS), self._mix.client_fault_ratio
        elif is_left_out or (target is None and rng.random() < self._mix.random_message_ratio):
            fault, hit_ratio = rng.choice(_WITHHOLDING_FAULTS), 1.0
        elif target is None:
            fault, hit_ratio = "duplicate", self._mix.duplicate_ratio
        else:
            fault, hit_ratio = target
        if not hit_ratio or rng.random() >= hit_ratio:
            return None
        if fault == "hold":
            wait_s = rng.choice(_HOLD_TIMEOUTS) * self._timeout_s
            skipped_chances = int(rng.expovariate(_SKIPPED_CHANCES_RATE))
            return Fault(fault, wait_s, place=skipped_chances)
        return Fault(fault, _DELAY_TIMEOUTS_MAX * self._timeout_s * rng.random() ** _DELAY_EXPONENT)

    def _targeted_action(self, step: Step, now_s: float) -> Action | None:
        """Draw whether a step gets the action that is aimed at its kind.

        A step that a node has not taken for a whole timeout is probably a change of its role. So it is
        attacked more often than a frequent step.
        """
        target = self._target_of_step(step)
        if target is None:
            return None
        action, hit_ratio = target
        is_frequent = now_s - self._last_taken_s.get(step, -self._timeout_s) < self._timeout_s
        self._last_taken_s[step] = now_s
        if is_frequent:
            hit_ratio *= _FREQUENT_STEP_REBOOT_FACTOR if action == "reboot" else _FREQUENT_STEP_FACTOR
        return action if self._rng.random() < hit_ratio else None

    def _target_of_step(self, step: Step) -> _StepTarget | None:
        """Return the attack on this kind of step. It is drawn once, and applies to all servers."""
        kind = step.cause, step.sent, step.wrote
        if kind not in self._step_targets:
            names = [getattr(part, "__name__", part) for part in (step.cause, *step.sent)]
            rng = self._rng_of_kind(names, step.wrote)
            target = None
            if step.cause != "on_start" and rng.random() < self._mix.targeted_step_ratio:
                target = _StepTarget(rng.choice(self._mix.actions), rng.choice(_TARGETED_STEP_HIT_RATIOS))
            self._step_targets[kind] = target
        return self._step_targets[kind]

    def _target_of_type(self, kind: type) -> _TypeTarget | None:
        """Return the attack on this type of message. It is drawn once, and applies to all servers."""
        if kind not in self._type_targets:
            rng = self._rng_of_kind(kind.__name__)
            target = None
            if rng.random() < self._mix.targeted_type_ratio:
                target = _TypeTarget(rng.choice(_MESSAGE_FAULTS), rng.choice(_TARGETED_TYPE_HIT_RATIOS))
            self._type_targets[kind] = target
        return self._type_targets[kind]

    def _rng_of_kind(self, *names: object) -> Random:
        """Return the random stream for one kind of step or message. It is the same in all variations."""
        return seeded(self._seed, "mix", *names)

    def _fault_of(self, action: Action, device: str, now_s: float) -> Fault | None:
        """Turn an action into a fault, or return None if the action is not allowed now.

        Only one server at a time stops for long, and only a minority is cut off, so the others can go on.
        """
        span_s = self._mix.base_span_s * self._rng.uniform(*_SPAN_FACTORS)
        if action in ("isolate", "cut-link"):
            return self._cut(action, device, span_s, now_s)
        if action != "pause" and device in self._reliable:
            return None
        if action == "reboot":
            return Fault("crash", _REBOOT_S)
        if action == "blackout":
            others = [server for server in self._servers if server != device and server not in self._reliable]
            return Fault("crash", _REBOOT_S, others=tuple(others))
        if now_s < self._stopped_until_s:
            return None
        stop_s = span_s * _STOP_SPAN_RATIO
        self._stopped_until_s = now_s + stop_s
        return Fault("pause" if action == "pause" else "crash", stop_s)

    def _cut(self, action: Action, device: str, span_s: float, now_s: float) -> Fault | None:
        """Cut links between servers. Clients still reach both sides, so they can see stale state."""
        rng = self._rng
        others = [server for server in self._servers if server != device]
        is_already_isolated = device in self._minority and now_s < self._cut_until_s
        if not others or is_already_isolated:
            return None
        if action == "cut-link":
            self._minority = []
            outwards = [(device, rng.choice(others))]
        else:
            self._minority = self._draw_minority(device, others)
            majority = [server for server in self._servers if server not in self._minority]
            outwards = [(inside, outside) for inside in self._minority for outside in majority]
        inwards = [(receiver, sender) for sender, receiver in outwards]
        hops = rng.choice([outwards + inwards] * _TWO_WAY_CUT_WEIGHT + [outwards, inwards])
        self._cut_until_s = now_s + span_s
        return Fault("cut", span_s, hops=tuple(hops))

    def _draw_minority(self, device: str, others: list[str]) -> list[str]:
        """Choose the servers to isolate: `device`, and as many companions as still form a minority."""
        if self._rng.random() < _SAME_MINORITY_RATIO:
            companions = self._minority
        else:
            companions = self._rng.sample(others, len(others))
        size_max = max(1, len(others) // 2)
        return list(dict.fromkeys([device, *companions]))[:size_max]


def _is_answer(step: Step, effects: int) -> bool:
    """Whether the step got a message and sent exactly one, as an acceptor does when it promises or votes."""
    got_a_message = not isinstance(step.cause, str)
    message_count = effects - 1 if step.wrote else effects
    return got_a_message and message_count == 1 and len(step.sent) == 1
