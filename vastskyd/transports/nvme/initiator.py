"""Connects this host to NVMe subsystems over TCP with the kernel's driver: one controller, and so
one disk, for each leg and network.

The kernel's controllers are the only record of them. A controller that has lost its connection
fails its I/O at once, since device-mapper queues it. It does not reconnect, because a leg may
reconnect only after the storage host has closed the old connection.
"""

import contextlib
import errno
import fcntl
import os
import re
import struct
from collections.abc import Container
from functools import partial
from pathlib import Path

import msgspec

from vastskyd.kernel import queue_settings, sysfs
from vastskyd.kernel.call_client import Calls
from vastskyd.model.cluster.records import Encryption, Transport
from vastskyd.model.device_names import PathName
from vastskyd.model.errors import DeniedError, LateError, NotFoundError, UnreachableError
from vastskyd.model.ids import NodeId
from vastskyd.model.state.desired_state import Endpoint
from vastskyd.ports.transport import REQUEST_TIMEOUT_S, LegPath
from vastskyd.transports.nbd import queue_limits
from vastskyd.transports.new_disk import is_in_use, undrained_error, with_disk
from vastskyd.transports.nvme import names
from vastskyd.transports.nvme.path_number import parse_delay, reconnect_delay_s

_FABRICS = Path("/dev/nvme-fabrics")
_CONTROLLERS = Path("/sys/class/nvme")
_LIVE = "live"
# With native multipath the disk of a subsystem is nvme3n2, and its hidden path nvme3c4n2.
_DISK = re.compile(r"(nvme\d+)(?:c\d+)?(n\d+)")

# A silent connection is detected after 1.5 s (measured). Keep-alives wait for no disk.
_KEEP_ALIVE_S = 2
_QUEUES_MAX = 4
# The time limit of a request includes the wait for earlier ones. The driver would send 127 requests
# of 1280 KiB on each queue; these limits allow as many bytes in all as NBD does.
_QUEUES = min(os.cpu_count() or 1, _QUEUES_MAX)
_REQUEST_KIB = queue_limits.REQUEST_KIB // _QUEUES
# Earlier releases of Linux 6.12 show these to all users.
_SECRETS = ("dhchap_secret", "dhchap_ctrl_secret", "hostnqn")

# The kernel tries once to open the socket, which takes 3 s, and waits for each answer.
CONNECT_TIMEOUT_S = 20.0
_DISCONNECT_TIMEOUT_S = 5.0
_CALL_TIMEOUT_S = 5.0
_OPTIONS_TIMEOUT_S = 1.0
_ANSWER_BYTES = 128

# NVME_IOCTL_ADMIN_CMD, and a struct nvme_passthru_cmd with only its opcode and its timeout in
# milliseconds (include/uapi/linux/nvme_ioctl.h).
_ADMIN_COMMAND = 0xC0484E41
_EVENT_REQUEST = struct.pack("=B63xI4x", 0x0C, 1)
# A target answers one of these for each pending event.
_EVENT_REQUESTS_MAX = 3

_UNREACHABLE = (
    errno.ECONNREFUSED,
    errno.ETIMEDOUT,
    errno.EHOSTUNREACH,
    errno.ENETUNREACH,
    errno.ECONNRESET,
    errno.EADDRNOTAVAIL,
)


class _Controller(msgspec.Struct, frozen=True):
    """A controller of vastskyd. `disk` is empty until the kernel has found it."""

    name: str
    path: PathName
    disk: str
    is_live: bool

    @property
    def device(self) -> str:
        return f"/dev/{self.disk or self.name}"


class NvmeOverTcp:
    """`head` is this host's name, by which storage hosts admit it."""

    def __init__(self, calls: Calls, head: NodeId) -> None:
        self._calls = calls
        self._head = head
        # These have a controller already, but no disk yet.
        self._connecting: set[PathName] = set()
        self._cut: set[_Controller] = set()
        self._options = ""

    def transports(self) -> tuple[Transport, ...]:
        return (Transport.NVME,) if "dhchap_ctrl_secret" in self._options else ()

    async def _read_options(self) -> None:
        """Reads the driver's options once, outside the event loop: the read blocks for up to a
        minute while the kernel opens a connection (nvmf_dev_mutex in drivers/nvme/host/fabrics.c).
        """
        if not self._options and sysfs.exists(str(_FABRICS)):
            what = "read the options of the NVMe driver"
            with contextlib.suppress(LateError):
                act = partial(sysfs.attribute, _FABRICS)
                found = await self._calls.call(act, _OPTIONS_TIMEOUT_S, what, exclusive_key=what)
                self._options = found or ""

    async def paths(self, owners: Container[str] | None = None) -> tuple[LegPath, ...]:
        await self._read_options()
        found = _controllers()
        self._cut.intersection_update(found)
        return tuple(
            LegPath(each.device, each.path, self._is_alive(each), Transport.NVME)
            for each in found
            if each.path not in self._connecting
        )

    def _is_alive(self, controller: _Controller) -> bool:
        return controller.is_live and bool(controller.disk) and controller not in self._cut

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
        """Connects without encryption."""
        for each in _controllers():
            if each.path == path and self._is_alive(each):
                return each.device
            if (each.path.extent, each.path.epoch) == (path.extent, path.epoch):
                may_write = self._is_alive(each) and is_in_use(each.disk)
                await self.disconnect(each.device)  # the kernel allows one per host NQN
                if may_write:
                    raise undrained_error(path)
        host = names.secret_host_name(self._head, path.extent, path.epoch, export_name)
        options = _options(host, path, endpoint, export_name, source_address)
        where = f"{endpoint.address}:{endpoint.port}"
        what = f"connect extent {path.extent} to {where} by NVMe"
        self._connecting.add(path)
        self._cut = {each for each in self._cut if each.path != path}
        try:
            act = partial(_connect, options, where, path)
            await self._calls.call(act, CONNECT_TIMEOUT_S, what, exclusive_key=f"nvme{path.extent}")
            found = await with_disk(path, "NVMe", _controllers)
            act = partial(_set_limits, found.name, timeout_s)
            await self._calls.call(act, _CALL_TIMEOUT_S, f"set the timeout of {found.device}")
        finally:
            self._connecting.discard(path)
        return found.device

    async def disconnect(self, device: str, *, at_once: bool = False) -> None:
        """Disconnects the device.

        Raises LateError if it is unused and the network has just gone silent: the kernel asks the
        controller to shut down, and waits a minute for a reply.
        """
        name = Path(device).name
        for each in _controllers():
            if Path(each.device).name == name:
                self._cut.add(each)
                act = partial(_delete, each)
                what = f"disconnect {device}"
                await self._calls.call(act, _DISCONNECT_TIMEOUT_S, what, exclusive_key=each.name)

    def event_fd(self) -> int | None:
        """Returns None: a lost connection is reported by device-mapper, at the first failed
        request.
        """
        return None

    def take_events(self) -> None:
        return


def _controllers() -> tuple[_Controller, ...]:
    found = (_controller(name) for name in sysfs.names(_CONTROLLERS))
    return tuple(each for each in found if each is not None)


def _controller(name: str) -> _Controller | None:
    directory = _CONTROLLERS / name
    served = names.parse_subsystem(sysfs.attribute(directory / "subsysnqn") or "")
    number = parse_delay(sysfs.attribute(directory / "reconnect_delay") or "")
    if served is None or number is None:
        return None
    disks = [match for each in sysfs.names(directory) if (match := _DISK.fullmatch(each))]
    return _Controller(
        name=name,
        path=PathName(*served, *number),
        disk="".join(disks[0].groups()) if disks else "",
        is_live=sysfs.attribute(directory / "state") == _LIVE,
    )


def _options(
    host: str, path: PathName, endpoint: Endpoint, export_name: str, source_address: str
) -> str:
    """Returns the options as drivers/nvme/host/fabrics.c reads them."""
    options = {
        "transport": "tcp",
        "traddr": endpoint.address,
        "trsvcid": endpoint.port,
        "nqn": names.subsystem_name(path.extent, path.epoch),
        "hostnqn": host,
        "hostid": names.host_id(host),
        "dhchap_secret": names.head_key(path.extent, export_name),
        "dhchap_ctrl_secret": names.target_key(export_name),
        "nr_io_queues": _QUEUES,
        "queue_size": queue_limits.REQUESTS,
        "keep_alive_tmo": _KEEP_ALIVE_S,
        "fast_io_fail_tmo": 0,
        "reconnect_delay": reconnect_delay_s(path.network, path.turn),
    }
    if source_address:
        options["host_traddr"] = source_address
    return ",".join(f"{name}={value}" for name, value in options.items())


def _connect(options: str, where: str, path: PathName) -> None:
    fabrics = os.open(_FABRICS, os.O_RDWR | os.O_CLOEXEC)
    try:
        os.write(fabrics, options.encode())
        answer = os.read(fabrics, _ANSWER_BYTES).decode()
    except OSError as error:
        if error.errno in _UNREACHABLE:
            raise UnreachableError(f"no connection to {where}: {error.strerror}") from error
        if error.errno == errno.EKEYREJECTED:
            raise DeniedError(f"{where} denies this host access to extent {path.extent}") from error
        if error.errno == errno.EIO:
            raise NotFoundError(f"{where} has no extent {path.extent} for this host") from error
        raise
    finally:
        os.close(fabrics)
    instance = answer.removeprefix("instance=").partition(",")[0]
    for name in _SECRETS:
        with contextlib.suppress(FileNotFoundError):
            (_CONTROLLERS / f"nvme{instance}" / name).chmod(0o600)


def shorten_timeouts(timeout_s: int) -> None:
    """Sets the request timeout of all controllers. Call it through `call_client.py`."""
    for each in _controllers():
        with contextlib.suppress(OSError):
            _set_request_timeout(each.name, timeout_s)


def _queues(controller: str) -> list[Path]:
    directory = _CONTROLLERS / controller
    return [directory / name / "queue" for name in sysfs.names(directory) if _DISK.fullmatch(name)]


def _set_request_timeout(controller: str, timeout_s: int) -> None:
    for queue in _queues(controller):
        sysfs.write_attribute(queue / "io_timeout", str(timeout_s * 1000))
        queue_settings.record(queue.parent.name, "io_timeout", timeout_s * 1000)


def _set_limits(controller: str, timeout_s: int) -> None:
    _set_request_timeout(controller, timeout_s)
    for queue in _queues(controller):
        sysfs.write_attribute(queue / "max_sectors_kb", str(_REQUEST_KIB))
    for each in _controllers():
        if each.name == controller and each.disk:
            # With native multipath, requests are split at the subsystem's disk.
            queue_settings.write(each.disk, "max_sectors_kb", _REQUEST_KIB)


def _delete(controller: _Controller) -> None:
    """Deleting a live controller would wait for its requests."""
    if controller.is_live and is_in_use(controller.disk):
        with contextlib.suppress(OSError):  # that is how the command ends
            _abort(controller)
    current = _controller(controller.name)  # another one may have got its name meanwhile
    if current is not None and current.path == controller.path:
        with contextlib.suppress(FileNotFoundError):
            sysfs.write_attribute(_CONTROLLERS / controller.name / "delete_controller", "1")


def _abort(controller: _Controller) -> None:
    """Fails the requests by letting an Asynchronous Event Request time out (nvme_tcp_timeout).

    sysfs does not identify the controller's sockets. `reset_controller` would reconnect, and repeat
    writes that the target may still execute.
    """
    disk = os.open(controller.device, os.O_RDONLY | os.O_CLOEXEC)
    try:
        for _ in range(_EVENT_REQUESTS_MAX):
            if _controller(controller.name) == controller:
                fcntl.ioctl(disk, _ADMIN_COMMAND, bytearray(_EVENT_REQUEST))
    finally:
        os.close(disk)
