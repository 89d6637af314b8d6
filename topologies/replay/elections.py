"""Tells each election: why it was needed, who called it, who voted, and which writes waited for it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import inf

from msgspec.structs import replace

from topologies.formats import seconds
from topologies.replay.history import History
from topologies.replay.model import Election, Step, Term, Transmission
from underlay.node import address
from underlay.wording import abridged_list

_CALLS = ("PreVote", "Prepare")
_ROUND = (*_CALLS, "Promise")
_NAMES_MAX = 5


def elections_of(history: History) -> list[Election]:
    """One for each term, with what the trace tells. `with_votes` adds the rest."""
    found = []
    unconfirmed = iter(history.writes.values())  # in the order of their calls
    following, waiting = next(unconfirmed, None), []
    previous: dict[str, Term] = {}
    for number, term in enumerate(history.terms, 1):
        while following is not None and following.called_s < term.start_s:
            waiting.append(following)
            following = next(unconfirmed, None)
        waiting = [each for each in waiting if (each.confirmed_s or inf) > term.start_s]
        confirmed = [(each.called_s, each.confirmed_s) for each in waiting if each.confirmed_s]
        vacant_s, why = _vacancy(previous.get(term.group), term, history.landmarks)
        times_s = [vacant_s, term.start_s, *(t_s for each in confirmed for t_s in each)]
        found.append(Election(number, term, min(times_s), max(times_s), tuple(waiting), sentences=(why,)))
        previous[term.group] = term
    return found


def is_of_a_round(message: Transmission) -> bool:
    """Whether `with_votes` needs the message."""
    return message.message in _ROUND and "ballot" in message.fields


def with_votes(election: Election, rounds: Sequence[Transmission]) -> Election:
    """The election with its caller, its voters and all its sentences."""
    term = election.term
    winner = address(term.device, term.group)
    of_group = [each for each in rounds if each.to.partition("/")[2] == term.group]
    own = [each for each in of_group if each.fields["ballot"] == term.ballot]
    calls = [each for each in own if each.message in _CALLS and each.sender == winner]
    if not calls:
        said = f"{term.device} took office at {term.start_s:.3f} s."
        return replace(election, sentences=(*election.sentences, said, *_waiting(election)))
    promised_s = {
        each.source: each.arrivals[0][1]
        for each in own
        if each.message == "Promise" and each.to == winner and each.arrivals
    }
    voters = tuple(device for device, t_s in promised_s.items() if t_s <= term.start_s)
    late = [device for device in promised_s if device not in voters]
    silent = list(dict.fromkeys(each.target for each in calls if each.target not in promised_s))
    rivals = {
        each.source: None
        for each in of_group
        if each.message in _CALLS and each.sender != winner and election.start_s <= each.t_s <= term.start_s
    }
    # A candidate that nobody answers asks again in the same ballot.
    called_s = next((each.t_s for each in calls if each.t_s >= election.start_s), calls[0].t_s)
    said = f"{term.device} called the election at {called_s:.3f} s, with ballot {term.ballot}."
    said += f" {_names(list(rivals))} also asked for votes." * bool(rivals)
    votes = f"{_names([*voters, f'{term.device} itself'])} voted for it"
    votes += f"; the vote of {_names(late)} came after the majority" * bool(late)
    votes += f"; no vote came from {_names(silent)}" * bool(silent)
    sentences = (said, f"{votes}.", f"It took office at {term.start_s:.3f} s.", *_waiting(election))
    return replace(election, called_s=called_s, voters=voters, sentences=(*election.sentences, *sentences))


def _vacancy(previous: Term | None, term: Term, landmarks: Sequence[Step]) -> tuple[float, str]:
    """When the group lost its leader, and a sentence on that."""
    if previous is None:
        return 0.0, f"{term.group} had no leader yet."
    lost_s = min(previous.end_s, term.start_s)
    faults = [
        each
        for each in landmarks
        if each.kind == "fault"
        and previous.device in each.devices
        and previous.start_s <= each.t_s <= lost_s <= (each.until_s or 0.0)
    ]
    if faults:
        last = faults[-1]
        return last.t_s, f"{previous.device} led {term.group} before: {last.text} at {last.t_s:.3f} s."
    if previous.end_s <= term.start_s:
        return lost_s, f"{previous.device} led {term.group} until {lost_s:.3f} s."
    return previous.start_s, f"{previous.device} still acted as the leader of {term.group}."


def _waiting(election: Election) -> Iterator[str]:
    if not election.waiting:
        return
    first, count = election.waiting[0], len(election.waiting)
    end = "was never confirmed"
    if first.confirmed_s is not None:
        end = f"was confirmed after {seconds(first.confirmed_s - first.called_s)}"
    which = (
        "One write was waiting then:" if count == 1 else f"{count:,} writes were waiting then. The oldest:"
    )
    yield f"{which} that of {first.observation or first.key} began at {first.called_s:.3f} s and {end}."


def _names(names: Sequence[str]) -> str:
    if 1 < len(names) <= _NAMES_MAX:
        return f"{', '.join(names[:-1])} and {names[-1]}"
    return abridged_list(names, _NAMES_MAX)
