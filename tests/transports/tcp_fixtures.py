"""TCP connections over loopback, whose servers can fall silent."""

import socket
import struct
from contextlib import contextmanager, suppress
from ctypes import addressof, create_string_buffer

SO_ATTACH_FILTER, BPF_RETURN = 26, 6


@contextmanager
def connected_pairs(options=()):
    """Yields a function that opens a connection to one server, and returns both ends."""
    opened = []

    def pair():
        client = socket.create_connection(listener.getsockname())
        for option in options:
            client.setsockopt(*option)
        opened.extend((client, listener.accept()[0]))
        return opened[-2:]

    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield pair
    for each in opened:
        with each, suppress(OSError):
            each.shutdown(socket.SHUT_RDWR)


def ignore_packets(server):
    program = create_string_buffer(struct.pack("HBBI", BPF_RETURN, 0, 0, 0))
    server.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HP", 1, addressof(program)))


def fill(client):
    with suppress(BlockingIOError):
        while True:
            client.send(bytes(4096), socket.MSG_DONTWAIT)
