"""The cases in which the real protocol would miss the physical limit too."""

from tests.topologies.capacity.cases import SHAPES


def exception(case, architecture):
    """The words that the headline must contain if this case fails, or None if it must not fail.

    TCP over LoRaWAN class A: a device hears only one frame after each of its own. A gateway that serves
    several devices often has to be silent just then, so TCP misses its ACKs and repeats its segments.

    TCP over slow LoRa: it repeats a SYN after a second, while the duty cycle allows one packet in a minute
    or less. The copies fill the queues before the first answer can leave.

    TCP and CoAP on a route that loses a quarter of its frames: both repair from end to end, and their
    standards double the timeout after each loss.
    """
    class_a = case.profile.startswith("lorawan") and case.shared and case.sleep
    if architecture == "star" and class_a and len(SHAPES[case.shape].senders) > 1:
        return "could receive only one frame after each of its own"
    if architecture == "star" and case.link.get("spreading_factor", 0) >= 9:
        return "TCP repeated the handshake"
    if architecture != "gossip" and (1 - case.loss_ratio) ** SHAPES[case.shape].hops < 0.75:
        return "frames were lost"
    return None
