"""Connects this host to iSCSI targets with open-iscsi: one session, and so one disk, for each leg
and network.

The kernel's list of sessions is the only record of them. iscsid reconnects a session after a
failure, but a leg may reconnect only after the storage host has closed the old connection. So a
session that was once seen disconnected counts as dead until it is removed.
"""

import os
import shutil
from collections.abc import Container
from functools import partial
from pathlib import Path

import msgspec

from vastskyd.kernel import queue_settings, subprocesses, sysfs
from vastskyd.kernel.call_client import Calls
from vastskyd.model.cluster.network import with_port
from vastskyd.model.cluster.records import Encryption, Transport
from vastskyd.model.device_names import PathName
from vastskyd.model.errors import DeniedError, DeviceError, UnreachableError
from vastskyd.model.ids import NodeId
from vastskyd.model.state.desired_state import Endpoint
from vastskyd.ports.transport import REQUEST_TIMEOUT_S, LegPath
from vastskyd.transports.iscsi import names, node_record
from vastskyd.transports.new_disk import with_disk

_SESSIONS = Path("/sys/class/iscsi_session")
_CONNECTED = "LOGGED_IN"
_NO_DISK = "iscsi-session-"

COMMAND_TIMEOUT_S = 30.0
_CALL_TIMEOUT_S = 5.0

# iscsiadm exits with these (include/iscsi_err.h).
_UNREACHABLE = (4, 5, 8, 11, 19)
_LOGIN_DENIED = 24
_NO_SUCH_SESSION = (2, 21, 22)

# The commands run in their own unit, because open-iscsi's database is read-only in vastskyd's
# sandbox. The settings contain secrets, which a command line would show to all users, so they are
# passed in a file and deleted from the database after the login. Records of the target from
# anyone's discovery are deleted too: iscsiadm would use them all.
_BY_SYSTEMD = (*subprocesses.BY_SYSTEMD, "--pipe", "--")
_LOG_IN = """
rm -rf "/var/lib/iscsi/nodes/$1" "/etc/iscsi/nodes/$1"
iscsiadm -m node -T "$1" -p "$2" -o new > /dev/null || exit
for nodes in /var/lib/iscsi/nodes /etc/iscsi/nodes; do
    for record in "$nodes/$1"/*/default; do
        if [ -f "$record" ]; then cat "$3" > "$record"; fi
    done
done
iscsiadm -m node -T "$1" -p "$2" --login
status=$?
rm -rf "/var/lib/iscsi/nodes/$1" "/etc/iscsi/nodes/$1"
exit $status
"""


class _Session(msgspec.Struct, frozen=True):
    """A session of vastskyd. `disk` is empty until the kernel has found it."""

    number: int
    path: PathName
    disk: str
    is_connected: bool

    @property
    def device(self) -> str:
        return f"/dev/{self.disk or f'{_NO_DISK}{self.number}'}"


class OpenIscsi:
    def __init__(self, calls: Calls) -> None:
        self._calls = calls
        self._dead: set[int] = set()
        # These have a session already, but no disk yet.
        self._connecting: set[PathName] = set()

    def transports(self) -> tuple[Transport, ...]:
        is_there = shutil.which("iscsiadm", path=subprocesses.ENVIRONMENT["PATH"]) is not None
        return (Transport.ISCSI,) if is_there else ()

    async def paths(self, owners: Container[str] | None = None) -> tuple[LegPath, ...]:
        return tuple(
            LegPath(each.device, each.path, self._is_alive(each), Transport.ISCSI)
            for each in self._sessions()
        )

    def _is_alive(self, session: _Session) -> bool:
        return bool(session.disk) and session.number not in self._dead

    def _sessions(self) -> tuple[_Session, ...]:
        found = tuple(each for each in _sessions() if each.path not in self._connecting)
        self._dead &= {each.number for each in found}
        self._dead |= {each.number for each in found if not each.is_connected}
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
        """Connects from the source address that the kernel chooses. iSCSI has no encryption, so any
        other setting than `none` raises DeniedError.
        """
        if encryption is not Encryption.NONE:
            raise DeniedError(f"iSCSI cannot encrypt the connection to {server}")
        for each in self._sessions():
            if each.path == path and self._is_alive(each):
                return each.device
            if (each.path.extent, each.path.epoch) == (path.extent, path.epoch):
                # The storage host has closed it. iscsiadm allows only one session per target.
                await self.disconnect(each.device)
        self._connecting.add(path)
        try:
            await self._log_in(path, endpoint, export_name)
            session = await with_disk(path, "iSCSI", _sessions)
            act = partial(_set_request_timeout, session.disk, timeout_s)
            await self._calls.call(act, _CALL_TIMEOUT_S, f"set the timeout of {session.device}")
        finally:
            self._connecting.discard(path)
        return session.device

    async def _log_in(self, path: PathName, endpoint: Endpoint, export_name: str) -> None:
        target = names.target_name(path.extent, path.epoch)
        portal = with_port(endpoint.address, endpoint.port)
        record = os.memfd_create("record")
        try:
            os.write(record, node_record.format_record(path, endpoint, export_name).encode())
            file = f"/proc/{os.getpid()}/fd/{record}"
            group = f"{portal},{node_record.PORTAL_GROUP}"
            script = ("/bin/sh", "-c", _LOG_IN, "log-in", target, group, file)
            outcome = await _run(*script)
        finally:
            os.close(record)
        if outcome.status in _UNREACHABLE:
            # LIO reports a missing target as out of service.
            raise UnreachableError(f"no iSCSI target {target} answers at {portal}")
        if outcome.status == _LOGIN_DENIED:
            raise DeniedError(f"{portal} denies this host access to the iSCSI target {target}")
        if outcome.status:
            raise _explained(outcome)

    async def disconnect(self, device: str) -> None:
        name = Path(device).name
        for each in self._sessions():
            if Path(each.device).name == name:
                self._dead.add(each.number)
                outcome = await _run("iscsiadm", "-m", "session", "-r", str(each.number), "-u")
                if outcome.status and outcome.status not in _NO_SUCH_SESSION:
                    raise _explained(outcome)

    def event_fd(self) -> int | None:
        """Returns None: the kernel reports lost connections only to iscsid. device-mapper reports
        the first request that fails.
        """
        return None

    def take_events(self) -> None:
        return


async def _run(*argv: str) -> subprocesses.Outcome:
    return await subprocesses.run((*_BY_SYSTEMD, *argv), COMMAND_TIMEOUT_S, ok=range(256))


def _sessions() -> tuple[_Session, ...]:
    found = (_session(name) for name in sysfs.names(_SESSIONS))
    return tuple(each for each in found if each is not None)


def _session(name: str) -> _Session | None:
    directory = _SESSIONS / name
    target = sysfs.attribute(directory / "targetname") or ""
    path = names.parse_path(target, sysfs.attribute(directory / "initiatorname") or "")
    if path is None:
        return None
    disks = sorted((directory / "device").glob("target*/*/block/*"))
    return _Session(
        number=int(name.removeprefix("session")),
        path=path,
        disk=disks[0].name if disks else "",
        is_connected=sysfs.attribute(directory / "state") == _CONNECTED,
    )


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
