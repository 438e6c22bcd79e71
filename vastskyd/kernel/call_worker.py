"""Runs the worker process for kernel calls that may sleep. `call_client.py` sends the calls.

An ioctl, an open, a read or a sysfs write may sleep in the kernel while a leg's I/O is queued or a
disk fails. A thread that sleeps there survives SIGKILL, and its process keeps all its locks and
sockets until the thread wakes. The worker has no locks and no sockets of vastskyd, so vastskyd can
be restarted at any time. The kernel kills the worker together with vastskyd, so that no call begins
after the next vastskyd has started.
"""

import gc
import os
import pickle
import queue
import signal
import socket
import struct
import sys
import threading
import traceback
from collections.abc import Callable
from functools import partial
from typing import Any

import msgspec

from vastskyd.kernel.memory import hold_memory, return_large_buffers
from vastskyd.kernel.prctl import PR_SET_PDEATHSIG, prctl
from vastskyd.model.errors import DeviceError, VastskyError
from vastskyd.model.units import MIB

# The number of a call, and the length of the pickle that follows: the function or its result.
HEADER = struct.Struct("=QI")
FRAME_MAX_BYTES = 16 * MIB

# The name in ps and in kernel messages, at most 15 characters.
_NAME = b"vastskyd-kernel"

_IDLE_MAX = 4


class CallWorker(msgspec.Struct, frozen=True):
    """The worker process, and the socket to it. The worker ends when the socket is closed."""

    pid: int
    channel: socket.socket


def start() -> CallWorker:
    """Forks the worker process. Must be called before threads or an event loop are started."""
    ours, theirs = socket.socketpair()
    parent = os.getpid()
    gc.freeze()  # otherwise the collectors would copy the pages that both processes share
    pid = os.fork()
    if pid == 0:
        try:
            ours.close()
            _die_with(parent)
            _serve(theirs)
        except BaseException:  # noqa: BLE001  # the parent's code must not continue here
            traceback.print_exc()
            sys.stderr.flush()
        finally:
            os._exit(0)
    theirs.close()
    return CallWorker(pid, ours)


def _die_with(parent: int) -> None:
    # The kernel sends the signal before it reports the parent's end (kernel/exit.c, exit_notify).
    prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    if os.getppid() != parent:
        os._exit(0)  # the parent ended before the prctl


def _serve(channel: socket.socket) -> None:
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.SIG_IGN)  # the worker ends with its parent
    # This signal only interrupts a thread's wait in the kernel: see devicemapper/timeouts.py.
    signal.signal(signal.SIGUSR1, lambda *_: None)
    with open("/proc/self/comm", "wb") as comm:
        comm.write(_NAME)
    hold_memory()  # not inherited; the parent has logged what was refused
    return_large_buffers()
    sending = threading.Lock()
    threads = _Threads()
    while (header := _receive(channel, HEADER.size)) is not None:
        number, length = HEADER.unpack(header)
        frame = _receive(channel, length)
        if frame is None:
            return
        try:
            threads.run(partial(_run, channel, sending, number, frame))
        except RuntimeError as error:
            failed = DeviceError(f"no thread can be started: {error}")
            _send(channel, sending, number, _packed((False, failed)))


class _Threads:
    """A thread pool without a size limit, since a call may sleep in the kernel for ever.

    Threads are reused, because most calls take less time than starting a thread.
    """

    def __init__(self) -> None:
        self._calls: queue.SimpleQueue[Callable[[], None]] = queue.SimpleQueue()
        self._idle = 0  # idle threads that have not been assigned a call
        self._lock = threading.Lock()

    def run(self, call: Callable[[], None]) -> None:
        """Raises RuntimeError if a thread is needed and cannot be started."""
        with self._lock:
            waits = self._idle > 0
            self._idle -= waits
        if waits:
            self._calls.put(call)
        else:
            threading.Thread(target=self._serve, args=(call,), daemon=True).start()

    def _serve(self, call: Callable[[], None]) -> None:
        while True:
            call()
            with self._lock:
                if self._idle >= _IDLE_MAX:
                    return
                self._idle += 1
            del call  # it may hold much memory
            call = self._calls.get()


def _receive(channel: socket.socket, length: int) -> bytes | None:
    """Returns `length` bytes, or None if the connection was closed."""
    found = bytearray()
    while len(found) < length:
        try:
            part = channel.recv(length - len(found))
        except ConnectionError:
            return None
        if not part:
            return None
        found += part
    return bytes(found)


def _run(channel: socket.socket, sending: threading.Lock, number: int, frame: bytes) -> None:
    try:
        act: Callable[[], Any] = pickle.loads(frame)  # noqa: S301  # from the parent
        packed = _packed((True, act()))
    except BaseException as error:  # noqa: BLE001  # the caller gets every error
        packed = _packed((False, _portable(error)))
    _send(channel, sending, number, packed)


def _packed(result: tuple[bool, Any]) -> bytes:
    packed = pickle.dumps(result)
    if len(packed) > FRAME_MAX_BYTES:
        raise DeviceError(f"a result of {len(packed)} bytes is too long")
    return packed


def _portable(error: BaseException) -> BaseException:
    """Returns the error in a form that the caller can unpickle and raise. Unexpected errors get
    their traceback as a note."""
    if not isinstance(error, VastskyError | OSError):
        error.add_note(traceback.format_exc())
    if not isinstance(error, Exception) or isinstance(error, StopIteration):
        return DeviceError(f"the call ended with {type(error).__name__}: {error}")
    try:
        pickle.loads(pickle.dumps(error))  # noqa: S301  # pickled here
    except Exception:  # noqa: BLE001  # pickle may raise anything
        return DeviceError(f"{type(error).__name__}: {error}")
    return error


def _send(channel: socket.socket, sending: threading.Lock, number: int, packed: bytes) -> None:
    try:
        with sending:
            channel.sendall(HEADER.pack(number, len(packed)) + packed)
    except ConnectionError:
        return  # the parent has ended
