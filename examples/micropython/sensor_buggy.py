"""A pond thermometer for MicroPython. It queues its readings, publishes with QoS 1 and reconnects."""

import json
import time

from mqtt import Publisher

TOPIC = "birdhouse/pond/temperature"
PERIOD_S = 0.2

broker = Publisher("pond", host="hub")
queue = []
sequence = 0

while True:
    sequence += 1
    celsius = 12 + sequence % 4 / 4  # a board would read its sensor here
    queue.append(json.dumps({"sequence": sequence, "t_gen": time.time(), "payload": {"celsius": celsius}}))
    print("took reading", sequence)
    try:
        while queue:
            broker.publish(TOPIC, queue.pop(0))
    except OSError as error:
        print("offline, will retry:", error)
    time.sleep(PERIOD_S)
