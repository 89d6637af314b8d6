"""A relay that passes on bytes and adds nothing, like socat, `ssh -L` or a bare `proxy_pass`."""

import socket
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from threading import Thread


@contextmanager
def tcp_relay(
    target_port: int, ip: str = "127.0.0.1", inside: Callable[[], AbstractContextManager] = nullcontext
) -> Iterator[int]:
    """Yield a port on `ip` that leads to a port on loopback. `inside` enters the relay's namespace."""
    with inside():
        listening = socket.create_server((ip, 0))
    connections = []
    threads = []

    def accept():
        with suppress(OSError):
            while True:
                client, _ = listening.accept()
                connections.append(client)
                with inside():
                    server = socket.create_connection(("127.0.0.1", target_port))
                connections.append(server)
                for ends in ((client, server), (server, client)):
                    threads.append(Thread(target=_copy, args=ends))
                    threads[-1].start()

    accepting = Thread(target=accept)
    accepting.start()
    try:
        yield listening.getsockname()[1]
    finally:
        listening.shutdown(socket.SHUT_RDWR)
        accepting.join()
        for connection in connections:
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
        for thread in threads:
            thread.join()
        for connection in (listening, *connections):
            connection.close()


def _copy(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):
        while data := source.recv(65_536):
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_WR)
