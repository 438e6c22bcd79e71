"""Leads a port of this machine to one of a guest, for clients such as a browser."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import subprocess
import sys
from collections.abc import Iterator

from .guest import Guest

READ_BYTES = 65536


@contextlib.contextmanager
def relayed(guest: Guest, port: int) -> Iterator[int]:
    """Return a port on 127.0.0.1 that leads to the guest's during the context."""
    # The process is in the lab's network namespace; the socket that it listens on stays in ours.
    with socket.create_server(("127.0.0.1", 0)) as listener:
        fd = listener.fileno()
        target = [guest.address("A"), str(port)]
        command = [*guest.segments.reach("A"), sys.executable, "-m", __name__, str(fd), *target]
        with subprocess.Popen(command, pass_fds=[fd]) as process:
            try:
                yield int(listener.getsockname()[1])
            finally:
                process.terminate()


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.suppress(ConnectionError):
        while data := await reader.read(READ_BYTES):
            writer.write(data)
            await writer.drain()
    writer.close()


async def _serve(fd: int, address: str, port: int) -> None:
    async def carry(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            back, there = await asyncio.open_connection(address, port)
        except OSError:
            writer.close()
            return
        await asyncio.gather(_copy(reader, there), _copy(back, writer))

    server = await asyncio.start_server(carry, sock=socket.socket(fileno=fd))
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(_serve(int(sys.argv[1]), sys.argv[2], int(sys.argv[3])))
