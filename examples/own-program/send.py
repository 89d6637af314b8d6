"""Sends each observation as one UDP datagram to every subscriber."""

import os
import socket
import sys

udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
for line in sys.stdin.buffer:
    for sink in os.environ["BIRDHOUSE_SINKS"].split():
        try:
            udp.sendto(line, (sink, 9000))
        except OSError as error:  # no route, or too large for a datagram
            print(error, file=sys.stderr)
