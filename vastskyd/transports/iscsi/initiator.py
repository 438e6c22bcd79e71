"""Connects this host to iSCSI targets with open-iscsi: one session, and so one disk, for each leg
and network.

The kernel's list of sessions is the only record of them. iscsid reconnects a session after a
failure, but a leg may reconnect only after the storage host has closed the old connection. So a
session that was once seen disconnected counts as dead until it is removed.
"""

import asyncio
import shutil
from collections.abc import Container, Iterable
from contextlib import suppress
from functools import partial
from pathlib import Path

from vastskyd.kernel import queue_settings, subprocesses, sysfs
from vastskyd.kernel.call_client import Calls
from vastskyd.model.cluster.network import with_port
from vastskyd.model.cluster.records import Encryption, Transport
from vastskyd.model.device_names import PathName
from vastskyd.model.errors import DeniedError, DeviceError, UnreachableError
from vastskyd.model.ids import NodeId
from vastskyd.model.state.desired_state import Endpoint
from vastskyd.model.units import KIB
from vastskyd.ports.transport import REQUEST_TIMEOUT_S, LegPath
from vastskyd.transports.iscsi import iscsid, names, node_record, sockets
from vastskyd.transports.iscsi.sessions import Session, Sessions
from vastskyd.transports.new_disk import is_in_use, undrained_error, with_disk

COMMAND_TIMEOUT_S = 30.0
_CALL_TIMEOUT_S = 5.0
# A logout flushes the disk, which may hang.
_LOGOUT_S = 2.0
_RELEASE_S, _POLL_S = 6.0, 0.5
# The driver extends it at least once (iscsi_eh_cmd_timed_out in drivers/scsi/libiscsi.c).
_SCSI_TIMEOUT_MAX_S = REQUEST_TIMEOUT_S // 2

# iscsiadm exits with these (include/iscsi_err.h).
_UNREACHABLE = (4, 5, 8, 11, 19)
_TIMED_OUT = (8, 11)
_LOGIN_DENIED = 24
_LOGGED_OUT = (0, 2, 21, 22)

# The commands run in their own unit, because open-iscsi's database is read-only in vastskyd's
# sandbox. The settings contain secrets, which a command line would show to all users, so they are
# passed in a pipe and deleted from the database after the login. Records of the target from
# anyone's discovery are deleted too: iscsiadm would use them all.
_LOG_IN = """
settings=$(cat) || exit
rm -rf "/var/lib/iscsi/nodes/$1" "/etc/iscsi/nodes/$1"
iscsiadm -m node -T "$1" -p "$2" -o new > /dev/null || exit
for nodes in /var/lib/iscsi/nodes /etc/iscsi/nodes; do
    for record in "$nodes/$1"/*/default; do
        if [ -f "$record" ]; then printf '%s\\n' "$settings" > "$record"; fi
    done
done
iscsiadm -m node -T "$1" -p "$2" --login
status=$?
rm -rf "/var/lib/iscsi/nodes/$1" "/etc/iscsi/nodes/$1"
exit $status
"""


class OpenIscsi:
    def __init__(self, calls: Calls) -> None:
        self._calls = calls
        self._listed = Sessions()
        self._dead: set[int] = set()
        self._closing: dict[int, asyncio.Task[None]] = {}
        self._watched: set[Session] = set()
        # These have a session already, but no disk yet.
        self._connecting: set[PathName] = set()

    def transports(self) -> tuple[Transport, ...]:
        is_there = shutil.which("iscsiadm", path=subprocesses.ENVIRONMENT["PATH"]) is not None
        return (Transport.ISCSI,) if is_there else ()

    async def paths(self, owners: Container[str] | None = None) -> tuple[LegPath, ...]:
        sessions = self._sessions()
        with suppress(DeviceError):  # the next call tries again
            if new := set(sessions) - self._watched:
                act = partial(_adopt, new)
                await self._calls.call(act, _CALL_TIMEOUT_S, "watch the iSCSI sessions")
            self._watched = set(sessions)
        return tuple(
            LegPath(each.device, each.path, self._is_alive(each), Transport.ISCSI)
            for each in sessions
        )

    def _is_alive(self, session: Session) -> bool:
        if not (session.is_connected() and session.has_own_timeouts()):
            self._dead.add(session.number)
        return bool(session.disk) and session.number not in self._dead

    def _sessions(self) -> tuple[Session, ...]:
        found = tuple(each for each in self._listed() if each.path not in self._connecting)
        self._dead &= {each.number for each in found}
        return found

    async def connect(
        self,
        path: PathName,
        endpoint: Endpoint,
        export_name: str,
        encryption: Encryption,
        server: NodeId,
        source_address: str,
        timeout_s: int = REQUEST_TIMEOUT_S,
    ) -> str:
        """Connects without encryption, from the source address that the kernel chooses."""
        for each in self._sessions():
            if each.path == path and self._is_alive(each):
                return each.device
            if (each.path.extent, each.path.epoch) == (path.extent, path.epoch):
                is_open = each.is_connected() and each.number not in self._closing
                may_write = is_open and is_in_use(each.disk)
                await self._close(each)  # iscsiadm allows only one session per target
                if may_write:
                    raise undrained_error(path)
        self._connecting.add(path)
        try:
            await self._log_in(path, endpoint, export_name, timeout_s)
            session = await with_disk(path, "iSCSI", self._listed)
            act = partial(_set_limits, session, timeout_s)
            await self._calls.call(act, _CALL_TIMEOUT_S, f"set the limits of {session.device}")
        finally:
            self._connecting.discard(path)
        return session.device

    async def _log_in(
        self, path: PathName, endpoint: Endpoint, export_name: str, timeout_s: int
    ) -> None:
        target = names.target_name(path.extent, path.epoch)
        portal = with_port(endpoint.address, endpoint.port)
        settings = node_record.format_record(path, endpoint, export_name, timeout_s)
        group = f"{portal},{node_record.PORTAL_GROUP}"
        outcome = await _run("/bin/sh", "-c", _LOG_IN, "log-in", target, group, text=settings)
        if outcome.status in _UNREACHABLE:
            # LIO reports a missing target as out of service.
            cause = TimeoutError() if outcome.status in _TIMED_OUT else None
            raise UnreachableError(f"no iSCSI target {target} answers at {portal}") from cause
        if outcome.status == _LOGIN_DENIED:
            raise DeniedError(f"{portal} denies this host access to the iSCSI target {target}")
        if outcome.status:
            raise _explained(outcome)

    async def disconnect(self, device: str, *, at_once: bool = False) -> None:
        wanted = f"/dev/{Path(device).name}"
        for each in self._sessions():
            if each.device == wanted:
                self._dead.add(each.number)
                if not at_once:
                    await _await_release(each)
                await self._close(each)

    async def _close(self, session: Session) -> None:
        """Callers share one logout, because iscsid refuses a second one meanwhile."""
        number = session.number
        self._dead.add(number)
        if number not in self._closing:
            self._closing[number] = asyncio.create_task(self._end(session))
            self._closing[number].add_done_callback(lambda _: self._closing.pop(number))
        await asyncio.shield(self._closing[number])

    async def _end(self, session: Session) -> None:
        if is_in_use(session.disk):
            await self._abort(session)
        logout = asyncio.create_task(self._log_out(session))
        await asyncio.wait([logout], timeout=_LOGOUT_S)
        if not logout.done():
            await self._abort(session)
        await logout

    async def _abort(self, session: Session) -> None:
        what = f"abort the connection of {session.device}"
        with suppress(DeviceError):  # the logout reports a session that remains
            await self._calls.call(partial(sockets.abort, session), _CALL_TIMEOUT_S, what)

    async def _log_out(self, session: Session) -> None:
        act = partial(iscsid.log_out, session.number, COMMAND_TIMEOUT_S)
        what = f"log out of iSCSI session {session.number}"
        if await self._calls.call(act, COMMAND_TIMEOUT_S, what) not in _LOGGED_OUT:
            # iscsiadm can start iscsid, and explains a refusal.
            outcome = await _run("iscsiadm", "-m", "session", "-r", str(session.number), "-u")
            if outcome.status not in _LOGGED_OUT:
                raise _explained(outcome)

    def event_fd(self) -> int | None:
        """Returns None: the kernel reports lost connections only to iscsid. device-mapper reports
        the first request that fails.
        """
        return None

    def take_events(self) -> None:
        return


async def _await_release(session: Session) -> None:
    """Postpones the logout of a session whose requests have failed already, while a leg holds its
    disk. Removing many disks would take the CPU from releasing those legs."""
    for _ in range(round(_RELEASE_S / _POLL_S)):
        is_held = session.disk and sysfs.names(f"{session.disk_directory}/holders")
        if not is_held or session.is_connected() or session.attribute("recovery_tmo") != "0":
            return
        await asyncio.sleep(_POLL_S)


async def _run(*argv: str, text: str | None = None) -> subprocesses.Outcome:
    command = subprocesses.piped(*argv)
    return await subprocesses.run(command, COMMAND_TIMEOUT_S, ok=range(256), text=text)


def shorten_timeouts(timeout_s: int) -> None:
    """Sets the request timeout of all sessions. Call it through `call_client.py`."""
    for session in Sessions()():
        with suppress(OSError):
            _set_request_timeout(session.disk, timeout_s)


def _adopt(sessions: Iterable[Session]) -> None:
    """Watches the sessions, and completes those whose `connect` was interrupted. A disk in use
    keeps its request size, which its leg has inherited."""
    sockets.watch()
    for session in sessions:
        with suppress(OSError):  # it has failed meanwhile
            session.pin_replacement_timeout()
            if session.disk and not is_in_use(session.disk):
                _limit_request_size(session)


def _set_limits(session: Session, timeout_s: int) -> None:
    _set_request_timeout(session.disk, min(timeout_s, _SCSI_TIMEOUT_MAX_S))
    _limit_request_size(session)


def _limit_request_size(session: Session) -> None:
    """A write beyond the first burst starts LIO's Data-Out timer, which closes the connection if
    the data waits 3 s behind other writes."""
    burst_kib = sysfs.first_number(session.attribute("first_burst_len")) // KIB
    queue = f"{session.disk_directory}/queue"
    size_kib = min(burst_kib, sysfs.first_number(sysfs.attribute(f"{queue}/max_hw_sectors_kb")))
    if sysfs.attribute(f"{queue}/max_sectors_kb") != str(size_kib):  # a write freezes the queue
        queue_settings.write(session.disk, "max_sectors_kb", size_kib)


def _set_request_timeout(disk: str, timeout_s: int) -> None:
    sysfs.write_attribute(sysfs.BLOCK / disk / "device" / "timeout", str(timeout_s))
    queue_settings.record(disk, "io_timeout", timeout_s * 1000)  # the same setting


def _explained(outcome: subprocesses.Outcome) -> DeviceError:
    lines = [line for line in outcome.errors.splitlines() if line.strip()] or ["no message"]
    return DeviceError(
        f"iscsiadm failed with status {outcome.status}: {lines[-1]}",
        hint=(
            "if it is not installed: `apt install open-iscsi` or `dnf install "
            "iscsi-initiator-utils`; see also `journalctl -u iscsid`"
        ),
    )
