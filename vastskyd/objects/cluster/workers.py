"""Further processes for the gateway with the floating address, which receives all requests.

Each is a gateway with its own S3 sockets and control socket. The main process serves requests too,
so that a small head needs no other process and no time to start one.
"""

import asyncio
import gc
import multiprocessing
import os
import signal
import socket
from collections.abc import Callable, Sequence
from contextlib import closing
from itertools import chain
from multiprocessing.process import BaseProcess
from pathlib import Path
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from vastskyd.model.cluster.objects.services import ObjectService
from vastskyd.model.protocol.object_units import GATEWAY_SOCKET, ControlReply, UnitSettings
from vastskyd.objects.cluster.unit import Ports
from vastskyd.objects.errors import StoreError
from vastskyd.objects.program import sockets

PROCESSES_MAX: Final = 4
_COUNTERS: Final = ("reads", "writes", "deletes", "errors")


class Listeners(NamedTuple):
    """The sockets of one process."""

    control: socket.socket
    ports: Ports

    def close(self) -> None:
        for each in (self.control, *chain(*self.ports)):
            each.close()


def process_count(service: ObjectService, cores: int) -> int:
    """Leaves half of the cores to PostgreSQL and the volumes. An external index may have no further
    connections to spare."""
    return 1 if service.set_id or service.index_url else max(1, min(cores // 2, PROCESSES_MAX))


def _listen_for_control(path: Path) -> socket.socket:
    path.unlink(missing_ok=True)
    control = socket.socket(socket.AF_UNIX)
    control.bind(str(path))
    path.chmod(0o666)  # vastskyd cannot override permissions
    control.listen()
    return control


class Workers:
    """The children of the main process. A worker has none."""

    def __init__(self) -> None:
        self._processes: dict[Path, BaseProcess] = {}
        self._stopping = False
        self._failed: BaseProcess | None = None

    def start(
        self,
        directory: Path,
        settings: UnitSettings,
        ports: Ports,
        serve: Callable[[Listeners], None],
    ) -> Listeners:
        """Returns the main process's sockets, without waiting for the workers. It forks, so it must
        precede threads and the event loop."""
        count = process_count(settings.service, os.process_cpu_count() or 1)
        main = Listeners(_listen_for_control(directory / GATEWAY_SOCKET), ports)

        def run(own: Listeners) -> None:
            main.close()
            serve(own)

        gc.freeze()  # otherwise each worker's collector would copy the shared pages
        for number in range(1, count):
            path = directory / f"{GATEWAY_SOCKET}.{number}"
            shared = Ports([*map(sockets.share, ports.s3)], [], [])
            with closing(Listeners(_listen_for_control(path), shared)) as own:
                process = multiprocessing.get_context("fork").Process(target=run, args=(own,))
                process.start()
            self._processes[path] = process
        return main

    def on_stop(self, stop: Callable[[], object]) -> None:
        """Calls `stop` once, at SIGTERM or when a worker exits. All processes stop concurrently."""
        loop = asyncio.get_running_loop()

        def begin(exited: BaseProcess | None = None) -> None:
            if not self._stopping:  # systemd and the main process both signal a worker
                self._stopping, self._failed = True, exited
                for process in self._processes.values():
                    loop.remove_reader(process.sentinel)
                    process.terminate()
                stop()

        loop.add_signal_handler(signal.SIGTERM, begin)
        for each in self._processes.values():
            loop.add_reader(each.sentinel, begin, each)
        if main := multiprocessing.parent_process():
            loop.add_reader(main.sentinel, os._exit, 1)

    def close(self) -> None:
        """Waits for the workers; systemd limits that. Raises StoreError if one of them failed."""
        for process in self._processes.values():
            if not self._stopping:
                process.kill()
            process.join()
        if self._failed and (status := self._failed.exitcode) and status != -signal.SIGTERM:
            reason = f"signal {-status}" if status < 0 else f"status {status}"
            raise StoreError(f"worker process {self._failed.pid} exited with {reason}")

    async def ask(self) -> list[ControlReply]:
        """Returns when every worker has applied the settings. The caller limits the time."""
        return await asyncio.gather(*map(_ask, self._processes))


async def _ask(path: Path) -> ControlReply:
    reader, writer = await asyncio.open_unix_connection(path)
    with closing(writer):
        writer.write(b"{}\n")
        return msgspec.json.decode(await reader.readline(), type=ControlReply)


def merged(main: ControlReply, others: Sequence[ControlReply]) -> ControlReply:
    replies = (main, *others)
    sums = {name: sum(getattr(each.report, name) for each in replies) for name in _COUNTERS}
    return ControlReply(
        waiting=next((each.waiting for each in replies if each.waiting), ""),
        problem=next((each.problem for each in replies if each.problem), ""),
        report=replace(main.report, **sums),
    )
