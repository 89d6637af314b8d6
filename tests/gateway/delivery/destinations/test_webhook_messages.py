"""Discord, Slack and ntfy show each alert as it is meant, given only their URL."""

from __future__ import annotations

import time
from email.utils import formatdate

import msgspec
import pytest

from edge.observation import Observation, ObservationId
from gateway.delivery.destinations.webhook import Post
from gateway.delivery.destinations.webhook_binding import RETRY_AFTER_S_MAX, post
from gateway.delivery.destinations.webhook_messages import condition_change, message_of, notice
from tests.gateway.chat_services import chat_service, discord, ntfy, slack

MARKUP = r"@everyone <!channel> <@1> <@&2> *a* _b_ `c` [d](e) ||f|| \* &lt; {{.id}}"


def reading(value, kind="sign"):
    return Observation(ObservationId("my_old_nest", 1), kind, 60.0, 61.0, msgspec.msgpack.encode(value))


def send(url, observation):
    return post(url, Post(1, "phone", msgspec.json.encode(message_of(observation))))


ALERTS = [
    (notice("my_old_nest", "silent", 60.0), "my_old_nest has gone silent"),
    (reading({"celsius": 31.5}, "temperature"), "my_old_nest: temperature 31.5 °C"),
    (
        reading({"interval": 60, "mm": 0.4, "value": None, "$candidates": ["interval", "mm"]}, "rain"),
        "my_old_nest: rain interval 60, mm 0.4",
    ),
    (reading({"value": MARKUP}), f"my_old_nest: sign {MARKUP}"),
    (reading({"value": 1, "unit": "<!here>"}), "my_old_nest: sign 1 <!here>"),
    (reading({"value": "a\n# b\x1b"}), "my_old_nest: sign a # b"),
    (reading({"value": "*" * 4000}), f"my_old_nest: sign {'*' * 199}…"),
    (reading({"value": "🐦" * 1000}), f"my_old_nest: sign {'🐦' * 199}…"),
    (reading({"value": "\0" * 4080}), "my_old_nest: sign"),
    (reading(b"x" * 100_000, "photograph"), "my_old_nest: photograph"),
    (
        condition_change(reading(1), "value is <!here>", holds=False),
        "my_old_nest: sign 1 (resolved: value is <!here>)",
    ),
]


@pytest.mark.parametrize("rules", [discord, slack, ntfy])
def test_a_service_shows_the_plain_line_and_notifies_nobody(rules):
    with chat_service(rules) as service:
        outcomes = {send(service.url, observation).outcome for observation, _ in ALERTS}
    assert (outcomes, service.notified) == ({"written"}, [])
    assert service.shown == [line for _, line in ALERTS]


def test_a_template_in_the_url_of_an_ntfy_topic_is_respected():
    with chat_service(ntfy) as service:
        send(service.url + "?tpl=yes&m=From+{{.device}}", reading(1))
    assert service.shown == ["From my_old_nest"]


@pytest.mark.parametrize(
    ("header", "delay_s"),
    [
        ("45", 45.0),
        ("1900", 60.0),
        ("0.5", 0.5),
        ("", None),
        ("soon", None),
        ("nan", None),
        ("-1", None),
        ("inf", RETRY_AFTER_S_MAX),
        (formatdate(time.time() + 86_400, usegmt=True), RETRY_AFTER_S_MAX),
    ],
    ids=["seconds", "milliseconds", "a fraction", "none", "a word", "nan", "negative", "infinite", "a date"],
)
def test_429_asks_for_a_pause(header, delay_s):
    with chat_service(discord) as service:
        service.retry_after = header
        result = send(service.url, reading(1))
    assert (result.outcome, result.is_limited, result.retry_after_s) == ("again", True, delay_s)


@pytest.mark.parametrize("is_change", [False, True])
def test_a_message_has_the_released_fields(is_change):
    observation = reading({"celsius": 45}, "temperature")
    if is_change:
        observation = condition_change(observation, "celsius above 30", holds=True)
    message = message_of(observation)
    released = {"event": "reading", "device": "my_old_nest", "kind": "temperature", "value": {"celsius": 45}}
    released |= {"sequence": 1, "t_event": 60.0, "t_gen": 61.0}
    assert message.items() >= released.items()
    assert message["text"].startswith("my_old_nest: temperature 45 °C")
    assert len(message["id"]) == 24
