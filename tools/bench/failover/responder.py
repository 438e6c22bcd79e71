"""Writes a client's records to the file systems of its host. It runs in guests.

The arguments are the mount points, each of which gets a UDP port. The reply to a record is that
record and the host's name, once it is durable. Files are open only during a write, so that the
cluster can unmount them.
"""

import contextlib
import os
import socket
import sys
import threading

FIRST_PORT = 9000
FILE = "records"
RECORD_BYTES = 64


def record(name: str, number: int) -> bytes:
    return f"{number} {name}".ljust(RECORD_BYTES).encode()


def store(directory: str, data: bytes) -> None:
    """Raises OSError unless the record is durable on a file system that is mounted there."""
    with contextlib.ExitStack() as stack:
        folder = os.open(directory, os.O_RDONLY)
        stack.callback(os.close, folder)
        if os.fstat(folder).st_dev == os.stat("..", dir_fd=folder).st_dev:
            raise OSError(f"{directory} is not mounted")
        file = os.open(FILE, os.O_WRONLY | os.O_CREAT, 0o644, dir_fd=folder)
        stack.callback(os.close, file)
        number = int(data.split()[0])
        os.pwrite(file, data, number * RECORD_BYTES)
        os.fsync(file)
        if number == 0:
            os.fsync(folder)


def serve(directory: str, port: socket.socket) -> None:
    stored = b""
    while True:
        data, client = port.recvfrom(RECORD_BYTES)
        with contextlib.suppress(OSError):
            if data != stored:  # the client repeats a request while a slow write is in progress
                store(directory, data)
                stored = data
            port.sendto(data + socket.gethostname().encode(), client)


def main() -> None:
    for number, directory in enumerate(sys.argv[1:]):
        port = socket.socket(type=socket.SOCK_DGRAM)
        port.bind(("", FIRST_PORT + number))
        threading.Thread(target=serve, args=(directory, port)).start()


if __name__ == "__main__":
    main()
