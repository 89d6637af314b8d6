"""The cases in which the real protocol would miss the physical limit too."""

from tests.topologies.capacity.cases import SHAPES


def exception(case, architecture):
    """The words that the headline must contain if this case fails, or None if it must not fail.

    TCP over LoRaWAN class A: a device hears only one frame after each of its own. A gateway that serves
    several devices often has to be silent just then, so TCP misses its ACKs and repeats its segments.
    """
    class_a = case.profile.startswith("lorawan") and case.shared and case.sleep
    if architecture == "star" and class_a and len(SHAPES[case.shape].senders) > 1:
        return "could receive only one frame after each of its own"
    return None
