"""Which of a bridge's messages may be replays. The first three orders are those of mosquitto 2.0.11."""

import pytest

from edge.mqtt.bridge_replay import PAUSE_S, BridgeReplay
from edge.mqtt.client_packets import Publication


def retained(packet_id):
    return Publication("t", b"7", qos=min(packet_id, 1), packet_id=packet_id, duplicate=False, retain=True)


@pytest.mark.parametrize(
    ("greeting", "packet_ids", "replays"),
    [
        pytest.param(1, [3, 4], [], id="a start without a database"),
        pytest.param(5, [7, 4, 8], [7, 4], id="a reconnection"),
        pytest.param(16, [12, 13, 14, 18, 15, 19], [18, 15], id="a backlog"),
        pytest.param(65535, [65533, 2, 65534, 3], [2, 65534], id="numbers wrap around"),
        pytest.param(5, [0, 0], [0], id="QoS 0"),
    ],
)
def test_live_readings_are_never_suspected(greeting, packet_ids, replays):
    bridge = BridgeReplay()
    bridge.on_greeting(greeting)
    assert [number for number in packet_ids if bridge.may_be_replay(retained(number))] == replays


def test_everything_after_a_pause_is_live():
    bridge = BridgeReplay()
    bridge.on_greeting(5)
    bridge.on_idle(PAUSE_S)
    assert not bridge.may_be_replay(retained(7))
