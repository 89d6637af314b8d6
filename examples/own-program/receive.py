"""Prints each datagram that arrives."""

import socket

udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
udp.bind(("", 9000))
while True:
    print(udp.recv(65_535).decode().strip())
