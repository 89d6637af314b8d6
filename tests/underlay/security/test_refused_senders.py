"""The list of refused senders is bounded, current, and free of tokens."""

from underlay.security.credentials import generate_token
from underlay.security.refused_senders import SENDERS_MAX, SHOWN_S, RefusedSenders, Sender

POND = Sender("mqtt", "127.0.0.1", "pond")


def test_a_sender_is_counted_and_logged_once_until_it_is_accepted(capsys):
    refused = RefusedSenders()
    for has_token in (False, False, True):
        refused.add(POND, has_token=has_token)
    refused.remove(POND._replace(name="shed"))
    assert [(sender.name, sender.reason, sender.attempts) for sender in refused.recent()] == [
        ("pond", "wrong token", 3)
    ]
    assert capsys.readouterr().err == "mqtt: refused 127.0.0.1 'pond': no token\n"
    refused.remove(POND)
    assert refused.recent() == []


def test_random_names_do_not_displace_a_sender_that_keeps_trying():
    refused = RefusedSenders()
    for sender in (POND, POND, *(POND._replace(name=f"random{n}") for n in range(3 * SENDERS_MAX))):
        refused.add(sender, has_token=False)
    names = [sender.name for sender in refused.recent()]
    assert len(names) == SENDERS_MAX
    assert {"pond", f"random{3 * SENDERS_MAX - 1}"} <= set(names)


def test_a_sender_that_has_given_up_is_no_longer_listed():
    times_s = iter((0.0, SHOWN_S - 1, SHOWN_S + 1))
    refused = RefusedSenders(lambda: next(times_s))
    refused.add(POND, has_token=False)
    assert [len(refused.recent()), len(refused.recent())] == [1, 0]


def test_a_name_is_shortened_and_shows_no_token():
    refused = RefusedSenders()
    sender = POND._replace(name=f"/{generate_token()}/{'x' * 10_000}")
    refused.add(sender, has_token=False)
    assert [shown.name for shown in refused.recent()] == ["/birdhouse_***/".ljust(120, "x")]
    refused.remove(sender)
    assert refused.recent() == []
