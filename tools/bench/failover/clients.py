"""Writes to each file system through its address, from this machine and by its clock.

The clients use UDP, because the growing intervals of TCP's retransmissions would hide the moment
at which a file system returns.
"""

import contextlib
import select
import socket
import threading
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from tools.bench.failover import responder
from tools.bench.failover.layouts import Candidate, FileSystem, Layout
from tools.bench.failover.responder import FIRST_PORT, RECORD_BYTES, record
from tools.bench.failover.results import Write
from tools.cluster.hosts import PROGRAMS
from tools.lab.lab import Lab

REPEAT_S = 0.1
# More frequent writes would take the CPU from the file systems that have yet to move.
PAUSE_S = 1.0


class Client:
    def __init__(
        self, file_system: FileSystem, port: socket.socket, server: tuple[str, int]
    ) -> None:
        self.file_system = file_system
        self.writes: list[Write] = []
        self._port, self._server = port, server

    def run(self, stop: threading.Event, delay_s: float) -> None:
        stop.wait(delay_s)
        while not stop.is_set():
            began_s, data = time.monotonic(), record(self.file_system.name, len(self.writes))
            while not (host := self._attempt(data)):
                if stop.is_set():
                    return
            self.writes.append(Write(host, began_s, time.monotonic()))
            stop.wait(PAUSE_S)

    def _attempt(self, data: bytes) -> str:
        """Returns the host that has stored the record, if one has replied."""
        with contextlib.suppress(BlockingIOError):
            self._port.sendto(data, self._server)
        while select.select([self._port], [], [], REPEAT_S)[0]:
            reply = self._port.recv(2 * RECORD_BYTES)
            if reply.startswith(data):
                return reply.removeprefix(data).decode()
        return ""


def _start_responders(lab: Lab, layout: Layout, directories: Sequence[str]) -> None:
    program = f"{PROGRAMS}/responder.py"
    # Pacemaker's agent kills a process that has a file open when it unmounts.
    unit = ["systemd-run", "--unit=responder", "--property=Restart=always"]
    for host in layout.heads:
        lab[host].put(program, Path(responder.__file__).read_bytes())
        lab[host].run([*unit, "python3", "-IS", program, *directories], 60)


@contextlib.contextmanager
def writing(
    lab: Lab, layout: Layout, candidate: Candidate, file_systems: Sequence[FileSystem]
) -> Iterator[list[Client]]:
    _start_responders(lab, layout, [candidate.directory(each) for each in file_systems])
    lab.segments.reach("A")
    clients, stop = [], threading.Event()
    with contextlib.ExitStack() as stack:
        for each in file_systems:
            port = stack.enter_context(lab.segments.new_socket(socket.SOCK_DGRAM))
            # Requests that wait for an ARP reply fill the send buffer.
            port.setblocking(False)
            client = Client(each, port, (each.address, FIRST_PORT + each.number))
            delay_s = PAUSE_S * each.number / len(file_systems)
            thread = threading.Thread(target=client.run, args=(stop, delay_s), daemon=True)
            thread.start()
            stack.callback(thread.join)
            stack.callback(stop.set)
            clients.append(client)
        yield clients
