"""The service's side: the route of offers and the receipts behind it, in the JSON that boards speak."""

import json

from gateway.storage.receipts import OFFERS_MAX, forget_receipts
from gateway.storage.script import read_range
from tests.gateway.sending.fake_service import MQTT_PORT, PAYLOAD_BYTES_MAX, FakeService
from underlay.security.credentials import hash_token


def offer(t_event, digest="aa", **fields):
    return {"kind": "photograph", "t_event": t_event, "payload_bytes": 100, "digest": digest} | fields


def post(service, *offers, device="nest"):
    return service.http("POST", f"/api/v1/devices/{device}/offers", json.dumps(offers).encode())


def receipts(service, *offers, device="nest"):
    return post(service, *offers, device=device).json()["receipts"]


def records(service, device="nest"):
    prefix = f"receipt:{{{device}}}:".encode()
    return service.store.run(read_range(prefix, prefix + b"\xff"))


def test_receipts_come_in_the_order_of_the_offers_with_the_mqtt_port():
    service = FakeService()
    post(service, offer(10, "aa"), offer(20, "bb", sent=True))
    response = post(service, offer(1, "cc"), offer(2, ""), offer(3, "bb"), offer(4, "aa"), offer(5, "cc"))
    times = [{"t_event": 1}, {"t_event": 2}, {"t_event": 20, "sent": True}, {"t_event": 10}, {"t_event": 1}]
    assert response.json() == {"receipts": times, "mqtt_port": MQTT_PORT}


def test_a_confirmation_sets_the_time_and_no_later_offer_undoes_it():
    service = FakeService()
    post(service, offer(10))
    post(service, offer(20, sent=True))
    for _ in range(2):
        assert receipts(service, offer(30)) == [{"t_event": 20, "sent": True}]
    assert receipts(service, offer(30, kind="thermal")) == [{"t_event": 30}]
    assert receipts(service, offer(30), device="pond") == [{"t_event": 30}]


def test_readings_and_refused_pictures_leave_no_record():
    service = FakeService()
    refused = {
        "ingest.payload_bytes": offer(1, payload_bytes=PAYLOAD_BYTES_MAX + 1, sent=True),
        "out of range": offer(-1),
        "invalid kind": offer(1, kind="Photograph"),
    }
    for reason, receipt in zip(refused, receipts(service, *refused.values()), strict=True):
        assert reason in receipt["problem"]
    assert receipts(service, offer(1, digest="", payload_bytes=PAYLOAD_BYTES_MAX)) == [{"t_event": 1}]
    assert records(service) == {}


def test_malformed_offers_are_rejected_together():
    service = FakeService()
    for bad in ([offer(1, "not hex")], [offer(1, payload_bytes=-1)], [{}], [offer(1)] * OFFERS_MAX):
        assert post(service, offer(1), *bad).status_code == 400
    assert records(service) == {}


def test_a_devices_token_cannot_mark_another_devices_pictures_as_sent():
    service = FakeService()
    service.token = "token of the nest"
    service.credentials.devices.update({hash_token(service.token.encode()): "nest"})
    assert post(service, offer(1, sent=True), device="pond").status_code == 403
    assert records(service, "pond") == {}
    assert post(service, offer(1, sent=True)).status_code == 200


def test_a_store_that_is_down_gives_no_receipt():
    service = FakeService()
    service.store.is_down = True
    assert post(service, offer(1, sent=True)).status_code == 503


def test_a_deletion_forgets_the_receipts_of_its_series_from_its_first_to_its_last_time():
    service = FakeService()
    times_s = range(OFFERS_MAX + 3)  # The deletion needs more than one command.
    for time_s in times_s:
        post(service, offer(time_s, f"{time_s:x}", sent=True))
    post(service, offer(5, kind="thermal", sent=True))
    post(service, offer(5, sent=True), device="pond")
    service.store.run(forget_receipts("nest", "photograph", 1000, times_s[-2] * 1000))
    assert len(records(service)) == 3 * 2  # A receipt and its entry in the index of times.
    assert len(records(service, "pond")) == 2
    ends = [offer(time_s, f"{time_s:x}") for time_s in (*times_s[:2], *times_s[-2:])]
    assert ["sent" in receipt for receipt in receipts(service, *ends)] == [True, False, False, True]
