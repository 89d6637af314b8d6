"""How sentences name outages."""

from __future__ import annotations

import re

from topologies.metrics.outages import Outage
from underlay.faults import KINDS
from underlay.wording import abridged_list, with_article

GROUPS_LETTERS_MAX = 32
_PLURALS = {
    "^{} was ": "{} were ",
    "^the disk of {} was ": "the disks of {} were ",
    "^the link {} was ": "the links {} were ",
    "the link {}": "the links {}",
}


def filled(template: str, places: str, *, plural: bool, service: str = "") -> str:
    """Put places into a clause's template. It is inflected first, so that names cannot affect the grammar."""
    for pattern, inflected in _PLURALS.items() if plural else ():
        template = re.sub(pattern, inflected, template)
    return template.format(places, service=service)


def describe_outage(outage: Outage, *, plural: bool = False) -> str:
    """Describe an outage as a clause.

    >>> describe_outage(Outage("crash", "hub", 40.0, 65.0))
    'the hub was down'
    """
    subject, named = outage.subject, with_article(outage.subject)
    match outage.kind:
        case "process-ended" if outage.cause.startswith("disk-"):
            state = outage.cause.removeprefix("disk-").replace("-", " ").replace("failed", "failing")
            return filled("the disk of {} was " + state, named, plural=plural)
        case "process-ended":
            return f"a process on {named} was dead"
        case "partition" if "|" not in subject and "," not in subject:
            return f"{named} was cut off"
        case "partition":
            named = _groups(subject)
    kind = KINDS[outage.detail if outage.kind == "crash" and outage.detail else outage.kind]
    return filled(kind.clause, named, plural=plural, service=outage.detail)


def _groups(subject: str) -> str:
    """The groups of a partition, short enough for a heading.

    >>> _groups(", ".join(f"cam{n}" for n in range(10)) + " | hub")
    'cam0 and 9 more | hub'
    """
    groups = subject.split(" | ")
    abridged = " | ".join(abridged_list(group.split(", "), 1) for group in groups)
    fitting = (text for text in (subject, abridged) if len(text) <= GROUPS_LETTERS_MAX)
    devices = sum(len(group.split(", ")) for group in groups)
    return next(fitting, f"{devices} machines apart" if devices > 1 else "one machine apart")
