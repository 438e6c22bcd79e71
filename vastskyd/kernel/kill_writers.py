"""Ensures that no user of a device sees the result of a write that is still queued.

A process that is killed while it waits for I/O ends only when the I/O returns, but it never gets
the result. The kernel's own servers cannot be killed, so the caller must keep their writes queued.
"""

import os
import signal
import time
from collections.abc import Callable
from typing import NamedTuple

from vastskyd.kernel import sysfs
from vastskyd.kernel.stacks import file_systems, opens, processes
from vastskyd.kernel.stacks.probes import waits_for_io
from vastskyd.kernel.stacks.processes import User
from vastskyd.kernel.stacks.servers import servers
from vastskyd.kernel.stacks.stack import BLOCK, PROC, Stack
from vastskyd.model.errors import DeviceError, UnstoppableError
from vastskyd.ports.devicemapper import AtRisk

_ROUNDS_MAX = 20
_NAMED_MAX = 16
# Opens change during a search, as when udev reads a device.
_SEARCHES_MAX = 3
# The closes of other fenced volumes end within this time, once their I/O has failed.
_TRANSIENT_S = 3.0


class _Findings(NamedTuple):
    """`doubts` describe the users that cannot be killed, or whose files cannot be traced."""

    stack: Stack
    users: list[User]
    doubts: list[str]
    unexplained: list[opens.Unexplained]
    is_only_stalled: bool
    """Whether there are doubts, but only because some processes do not answer."""


def end_writers(kernel_name: str, at_risk: AtRisk = AtRisk.NOTHING) -> tuple[str, ...]:
    """Implements DeviceMapper.end_writers. Returns at most _NAMED_MAX names.

    Raises DeviceError if the search fails, or new processes keep appearing.
    """
    try:
        return _end_writers(kernel_name, at_risk)
    except OSError as error:
        # The caller would take ENXIO for the removal of this device, and release the writes.
        raise DeviceError(f"cannot search for the users of {kernel_name}: {error}") from error


def _end_writers(kernel_name: str, at_risk: AtRisk) -> tuple[str, ...]:
    killed: dict[int, str] = {}
    if opens.open_count(kernel_name) == 0:
        return ()
    if at_risk is AtRisk.NOTHING or (at_risk is AtRisk.WRITES and _has_no_writes(kernel_name)):
        _kill_all(Stack([kernel_name]), killed, _is_writer)
        return _names(killed)
    # A kill hides the opens of its victim, so nothing is killed while an open is unexplained.
    stack, users, doubts, unexplained, is_only_stalled = _account_for_users(kernel_name)
    if is_only_stalled:  # the searches of two volumes would wait for each other's writers
        _kill_some(users, killed, _is_stalled_writer)
    _refuse(kernel_name, doubts + [each.description for each in unexplained])
    _kill_some(users, killed, _is_writer)
    if stack.has_root():
        users = _kill_all(stack, killed, _is_writer)
    else:
        file_systems.shut_down(stack)
        users = _kill_all(stack, killed, _may_see_result)
    # A server may have accepted a request before the file systems were shut down, and a process
    # may have stalled since it was examined.
    late = [each.name for each in servers(stack.refreshed()) if each.name]
    _refuse(kernel_name, late + _doubts([e for e in users if e.doubt in processes.UNANSWERED]))
    return _names(killed)


def _has_no_writes(name: str) -> bool:
    in_flight = (sysfs.attribute(BLOCK / name / "inflight") or "").split()
    return in_flight[1:] == ["0"] and sysfs.attribute(BLOCK / name / "queue" / "iostats") == "1"


def _refuse(name: str, users: list[str]) -> None:
    if users:
        dm_name = sysfs.attribute(BLOCK / name / "dm" / "name")
        raise UnstoppableError.of(dm_name or name, dict.fromkeys(users[:_NAMED_MAX]))


def _account_for_users(name: str) -> _Findings:
    """Omits the opens that a close, an unmount or an exit in progress can explain."""
    for _ in range(_SEARCHES_MAX):
        found = _search(name)
        if found.doubts or not found.unexplained:
            return found._replace(unexplained=[])
    if not (before := opens.transient_threads()):
        return found
    time.sleep(_TRANSIENT_S)
    found = _search(name)
    work = opens.own_work(found.stack, before & opens.transient_threads())
    return found._replace(unexplained=[e for e in found.unexplained if work.isdisjoint(e.causes)])


def _search(name: str) -> _Findings:
    stack = Stack([name])
    before = opens.opens_of(stack)
    users, serving = processes.users(stack), servers(stack)
    counts = {each: max(count, before[each]) for each, count in opens.opens_of(stack).items()}
    doubts = [each.name for each in serving if each.name] + opens.foreign_holders(stack)
    doubts += _doubts(users) + _silent_loops(stack)
    unexplained = list(opens.unexplained(stack, counts, users, serving))
    is_only_stalled = not unexplained and all(e.endswith(processes.UNANSWERED) for e in doubts)
    return _Findings(stack, users, doubts, unexplained, bool(doubts) and is_only_stalled)


def _doubts(users: list[User]) -> list[str]:
    doubtful = (each for each in users if each.doubt and not (each.writes or each.is_spared))
    return [f"{e}, which {e.doubt}" for e in doubtful if not processes.is_dying(e.pid)]


def _silent_loops(stack: Stack) -> list[str]:
    names = stack.silent_loops if stack.file_systems else []
    return [f"the device /dev/{name}, whose file does not answer" for name in names]


def _is_writer(user: User) -> bool:
    return user.writes


def _is_stalled_writer(user: User) -> bool:
    return user.writes and (user.doubt == processes.LOCKED or processes.is_stalled(user.pid))


def _may_see_result(user: User) -> bool:
    """fsync(2) needs no write access, and an operation on a directory needs no descriptor."""
    if user.writes:
        return True
    if not user.uses or _is_needed(user):
        return False
    return user.has_files or waits_for_io(user.pid)


def _is_needed(user: User) -> bool:
    """Returns whether it is udev, or the owner of a freeze, which still has to thaw."""
    command = processes.memory_attribute(user.pid, PROC / str(user.pid) / "cmdline") or ""
    return user.name == "(udev-worker)" or "fsfreeze --" in command.replace("\0", " ")


def _kill_all(
    stack: Stack, killed: dict[int, str], is_victim: Callable[[User], bool]
) -> list[User]:
    """Returns the users that the last round has found.

    Parents may start new processes. Only the writers among these are killed, since a reader exits
    at once, and could be started again for ever.
    """
    for _ in range(_ROUNDS_MAX):
        users = processes.users(stack.refreshed())
        if not _kill_some(users, killed, is_victim):
            return users
        is_victim = _is_writer
    names = ", ".join(_names(killed))
    raise DeviceError(f"new programs keep writing to {stack.devices[0]}: {names}")


def _kill_some(
    users: list[User], killed: dict[int, str], is_victim: Callable[[User], bool]
) -> bool:
    """Adds the victims to `killed`, without a name if they have ended in the meantime. Returns
    whether there were any."""
    victims = [e for e in users if e.pid not in killed and not e.is_spared and is_victim(e)]
    killed |= {each.pid: str(each) if _kill(each.pid) else "" for each in victims}
    return bool(victims)


def _names(killed: dict[int, str]) -> tuple[str, ...]:
    return tuple(filter(None, killed.values()))[:_NAMED_MAX]


def _kill(pid: int) -> bool:
    try:
        os.kill(pid, signal.SIGKILL)
    except ProcessLookupError:
        return False
    return True
