"""The main process: acquires the directory and the ports, and starts and stops the workers."""

import gc
import logging
import multiprocessing
import resource
import shlex
import signal
import socket
import time
from ipaddress import ip_address
from multiprocessing.connection import Connection, wait
from multiprocessing.process import BaseProcess
from typing import Final

from msgspec.structs import replace

from vastskyd.objects.errors import ConfigError, StoreError
from vastskyd.objects.program import directory, sockets, worker
from vastskyd.objects.program.plan import Address, Plan
from vastskyd.objects.program.sockets import notify
from vastskyd.objects.program.worker import Assignment, SpreadFront
from vastskyd.objects.sets.local import check_mount

_STOP_SIGNALS: Final = (signal.SIGTERM, signal.SIGINT)
_KILL_AFTER_S: Final = worker.STOP_WAIT_S + 10

log = logging.getLogger(__name__)


def run(plan: Plan) -> None:
    """Returns after a stop signal. Raises StoreError if the gateway cannot start or continue."""
    # Each connection and each file in transfer needs a descriptor.
    _, limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
    assignments = _prepare(plan)
    announcement = _announcement(plan, assignments[0])
    gc.freeze()  # otherwise each worker's collector would copy the shared pages
    workers = _Workers(assignments)
    try:
        if workers.start():
            print(announcement, flush=True)  # noqa: T201
            notify("READY=1")
            workers.wait()
    finally:
        notify("STOPPING=1")
        workers.stop()


def _prepare(plan: Plan) -> list[Assignment]:
    """Assigns the workers. The first also runs the maintenance and the SpreadOSD front."""
    tls = sockets.load_certificate(*plan.tls) if plan.tls else None
    keys = {}
    if path := plan.store.directory:
        directory.lock_directory(path)
    listeners = sockets.listen(plan.listen, "--listen", plan.workers)
    if plan.store.set_listen:
        # The store binds with SO_REUSEPORT, which would not notice another gateway.
        sockets.listen(Address(*plan.store.set_listen), "--set-listen")[0].close()
    spread = None
    if plan.spread:
        (rpc,) = sockets.listen(plan.spread_rpc, "--spread-rpc")
        (http,) = sockets.listen(plan.spread_http, "--spread-http")
        spread = SpreadFront(plan.spread, rpc, http)
    if path:
        if not plan.store.config_file and not (path / directory.CREDENTIALS).exists():
            check_mount(path, plan.store)
            directory.create_credentials(path)
        keys = directory.read_credentials(path)
    further = replace(plan.store, maintenance=False)
    return [
        Assignment(plan.store, keys, listeners[0], tls, spread, plan.dns_names),
        *(Assignment(further, keys, each, tls, None, plan.dns_names) for each in listeners[1:]),
    ]


def _announcement(plan: Plan, first: Assignment) -> str:
    address = sockets.address_of(first.s3)
    host = ip_address(address.host)
    if not host.is_loopback and not plan.tls:
        log.warning("objects cross the network unencrypted; see --tls-cert")
    name = socket.gethostname() if host.is_unspecified else plan.listen.host
    url = f"{'https' if plan.tls else 'http'}://{Address(name, address.port)}"
    lines = [f"S3 endpoint: {url}"]
    if first.spread:
        lines.append(f"SpreadOSD RPC: {sockets.address_of(first.spread.rpc)}")
        lines.append(f"SpreadOSD HTTP: http://{sockets.address_of(first.spread.http)}")
    if first.keys and plan.store.directory:
        credentials = shlex.quote(str(plan.store.directory / directory.CREDENTIALS))
        lines += [
            "",
            "To use it with the AWS CLI or an SDK:",
            f"  export AWS_SHARED_CREDENTIALS_FILE={credentials}",
            f"  export AWS_ENDPOINT_URL={url}",
            "  aws s3 mb s3://test",
        ]
    return "\n".join(lines)


def _sockets_of(assignment: Assignment) -> list[socket.socket]:
    spread = assignment.spread
    return [assignment.s3, *((spread.rpc, spread.http) if spread else ())]


class _Workers:
    def __init__(self, assignments: list[Assignment]) -> None:
        self._unstarted = list(assignments)
        self._processes: list[BaseProcess] = []
        self._signals, self._signal_writer = socket.socketpair()
        self._signal_writer.setblocking(False)
        signal.set_wakeup_fd(self._signal_writer.fileno())
        for number in _STOP_SIGNALS:
            signal.signal(number, lambda *_: None)

    def start(self) -> bool:
        """Starts one worker at a time, so that only the first initializes a new store. Returns
        False if a stop signal arrives."""
        context = multiprocessing.get_context("fork")
        while self._unstarted:
            assignment = self._unstarted.pop(0)
            reader, writer = context.Pipe(duplex=False)
            process = context.Process(target=self._run_worker, args=(assignment, writer))
            signal.pthread_sigmask(signal.SIG_BLOCK, _STOP_SIGNALS)
            process.start()
            signal.pthread_sigmask(signal.SIG_UNBLOCK, _STOP_SIGNALS)
            self._processes.append(process)
            # A port is closed only when no process has its socket any more.
            for each in _sockets_of(assignment):
                each.close()
            writer.close()
            if self._signals in wait([self._signals, reader]):
                self._signals.recv(1)
                return False
            try:
                if refusal := reader.recv():
                    raise ConfigError(refusal)
            except EOFError:
                raise StoreError("a worker process failed to start") from None
        return True

    def _run_worker(self, assignment: Assignment, report: Connection) -> None:
        signal.set_wakeup_fd(-1)
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C reaches the whole process group
        signal.pthread_sigmask(signal.SIG_UNBLOCK, _STOP_SIGNALS)
        for other in self._unstarted:
            other.s3.close()
        worker.run(assignment, report)

    def wait(self) -> None:
        """Waits for a stop signal, or for the exit of a worker."""
        ready = wait([self._signals, *(process.sentinel for process in self._processes)])
        if self._signals in ready:
            self._signals.recv(1)
            return
        for process in self._processes:
            if process.sentinel in ready:
                process.join()
                if status := process.exitcode:
                    reason = f"signal {-status}" if status < 0 else f"status {status}"
                    raise StoreError(f"worker process {process.pid} exited with {reason}")

    def stop(self) -> None:
        """Stops the workers. A second stop signal kills them without waiting for their requests."""
        for process in self._processes:
            process.terminate()
        deadline_s = time.monotonic() + _KILL_AFTER_S
        for process in self._processes:
            ready = wait([self._signals, process.sentinel], max(0, deadline_s - time.monotonic()))
            if process.sentinel not in ready:
                process.kill()
            process.join()
