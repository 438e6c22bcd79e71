"""Exports extents with qemu-storage-daemon: one process and one systemd unit per head.

vastskyd stores nothing about them. Their sockets show which servers run, and QMP shows what they
export. The processes keep running when vastskyd stops.

A listing takes time in proportion to a server's exports, so a change of one export relies on the
last listing. After an error or a cancellation, the server is asked again.
"""

import asyncio
import contextlib
import logging
import math
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Container, Iterator
from pathlib import Path
from socket import AF_UNIX, socket

from vastskyd.kernel import sysfs
from vastskyd.model.device_names import CloneExtentName
from vastskyd.model.errors import (
    BusyError,
    ConflictError,
    DamagedError,
    DeviceError,
    InvalidError,
    NotFoundError,
    UnreachableError,
)
from vastskyd.model.export_names import export_unit, is_use_server
from vastskyd.model.ids import ExtentId, NodeId, node_id
from vastskyd.model.memo import Memo
from vastskyd.ports.transport import Export, ExportServer, Runner
from vastskyd.transports.nbd import io_threads, qmp_commands, warm_up
from vastskyd.transports.nbd.listing import Listing
from vastskyd.transports.nbd.process_exit import ExitWatcher
from vastskyd.transports.nbd.qmp import Qmp, QmpError, connect, end_first_wait, listening, listens

log = logging.getLogger(__name__)

QMP_TIMEOUT_S = 5.0
START_TIMEOUT_S = 10.0
# A start that times out continues in systemd. It is cancelled only after so many attempts.
START_ATTEMPTS = 12

# systemd kills what does not stop in the unit's TimeoutStopSec.
STOP_TIMEOUT_S = 45.0

# How long the in-flight requests of a removed export may take to complete.
DRAIN_TIMEOUT_S = 10.0
# The same for a head that waits to reconnect: it retries, and others are served meanwhile.
END_PATHS_S = 3.0

# The same timeout as for udev to create a volume's link.
OPEN_TIMEOUT_S = 10.0
_POLL_S = 0.02
# A warm-up that keeps failing must not delay each export of a failover.
_WARM_UP_AGAIN_S = 60.0
# A server that hangs sends no event, and only a command shows that.
_EVENT_WAIT_S = 0.25
_LAST_MAJOR_WITHOUT_GRAPH_LOCK = 7


def own_socket(runtime_dir: Path, node: NodeId) -> Path:
    """Returns where a host's server for its own head listens. Like the QMP socket beside it, it is
    accessible only to root and the group vastsky-export."""
    return runtime_dir / "export" / node / "nbd"


class QemuExports:
    """Controls the export servers of this host.

    `runtime_dir` is /run/vastsky, where each server has a directory as long as its unit runs.
    `credentials_dir` is /run/credentials, where systemd gives each unit a copy of this host's
    ca-cert.pem, server-cert.pem, server-key.pem and dh-params.pem. `threads_max` limits
    the I/O threads of all servers together. `node` is this host's name. `exports` does not ask a
    server again within `listing_s`.
    """

    def __init__(
        self,
        runtime_dir: Path,
        credentials_dir: Path,
        run: Runner,
        threads_max: int = io_threads.HOST_MAX,
        node: NodeId | None = None,
        listing_s: float = 0.0,
    ) -> None:
        self._listing_s = listing_s
        self._own_sockets = {node: own_socket(runtime_dir, node)} if node else {}
        self._threads_max = threads_max
        self._directories = runtime_dir / "export"
        self._credentials_dir = credentials_dir
        self._run = run
        self._heads: defaultdict[NodeId, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._adding = asyncio.Lock()
        self._deaths = ExitWatcher()
        self._stopping: set[NodeId] = set()
        # Counts starts of units that have not received a command yet.
        self._start_attempts: Counter[NodeId] = Counter()
        # Of the servers that drain nothing, and have no device open without an export.
        self._listings: dict[NodeId, Listing] = {}
        # Each server's process, and when its threads are due for a warm-up: never after a success.
        self._due_s: dict[NodeId, tuple[int, dict[str, float]]] = {}
        self._decoders: dict[NodeId, Memo[..., tuple[Export, ...]]] = {}

    # --- queries --------------------------------------------------------------------------

    async def servers(self) -> tuple[NodeId, ...]:
        """Returns the heads that have a server process, even if it no longer answers."""
        return tuple(self._running())

    async def running(self) -> tuple[ExportServer, ...]:
        settings = [await self._settings(head) for head in await self.servers()]
        return tuple(each for each in settings if each is not None)

    async def exports(self, extent: ExtentId | None = None) -> tuple[Export, ...]:
        """Returns the exports of all running servers, or only the extent's. Raises
        UnreachableError if a server does not answer in time."""
        found: list[Export] = []
        recent_s = asyncio.get_running_loop().time() - self._listing_s
        for head in self._running():
            known = self._listings.get(head)
            if extent is None and known is not None and known.read_s > recent_s:
                found += known.exports.values()
            elif extent is None or known is None or extent in known.exports:
                with contextlib.suppress(NotFoundError):  # its process has ended since
                    async with self._server(head) as qmp:
                        found += await self._exports_of(qmp, head, extent)
        return tuple(found)

    def _running(self) -> list[NodeId]:
        """Returns the heads whose servers run."""
        return [_head_of(path) for path in self._sockets() if not is_use_server(path.parent.name)]

    def _sockets(self) -> list[Path]:
        """Returns the QMP sockets from the kernel's list, since a server outlives its socket
        file."""
        ours = f"{self._directories}/"
        found = {path for path in listening() if path.startswith(ours) and path.endswith("/qmp")}
        return sorted(map(Path, found))

    async def _exports_of(self, qmp: Qmp, head: NodeId, extent: ExtentId | None) -> list[Export]:
        if extent is None:
            return list((await self._list(qmp, head)).exports.values())
        export = (await self._listing(qmp, head)).exports.get(extent)
        return [] if export is None else [export]

    async def _list(self, qmp: Qmp, head: NodeId) -> Listing:
        known = self._listings.pop(head, None)
        answer = await qmp.execute("query-block-exports", QMP_TIMEOUT_S)
        found = self._decoders.setdefault(head, Memo(qmp_commands.read_exports))(head, answer)
        exports = {export.extent: export for export in found}
        if draining := qmp_commands.draining_exports(head, answer):
            return Listing(qmp.pid, exports, draining, {})
        if known is None or (known.pid, known.exports) != (qmp.pid, exports):
            known = Listing(qmp.pid, exports, (), await _close_unexported(qmp, exports))
        known.read_s = asyncio.get_running_loop().time()
        self._listings[head] = known
        return known

    async def _listing(self, qmp: Qmp, head: NodeId) -> Listing:
        known = self._listings.get(head)
        return known if known and known.pid == qmp.pid else await self._list(qmp, head)

    @contextlib.contextmanager
    def _changing(self, head: NodeId) -> Iterator[None]:
        """Keeps the server's listing only if the change, which must update it, succeeds."""
        known = self._listings.pop(head, None)
        yield
        if known is not None:
            self._listings[head] = known

    # --- servers --------------------------------------------------------------------------

    async def ensure_server(self, server: ExportServer) -> None:
        """Starts a server, or reconfigures the running one. A different port or encryption needs a
        new server, whose exports have to be added again. Address changes apply at once.

        QEMU checks the head's certificate, and systemd's packet filter checks its address. A new
        server for this host's own head uses a Unix socket instead. One that an older release has
        started stays on TCP, so that an upgrade cuts no connection.
        """
        running = await self._settings(server.head)
        if running == server:
            return
        if running is not None and _same_listener(running, server):
            await self._admit(server)
            on_socket = server.head in self._own_sockets and self._own_sockets[server.head].exists()
            async with self._server(server.head) as qmp:
                await qmp.execute("object-del", QMP_TIMEOUT_S, id=qmp_commands.SETTINGS_ID)
                await _execute(qmp, qmp_commands.write_settings(server, on_socket=on_socket))
            return
        if not 0 < self._start_attempts[server.head] < START_ATTEMPTS:
            await self.stop_server(server.head)
        await self._admit(server)
        await self._start(server)

    async def stop_server(self, head: NodeId) -> None:
        """Stops the server and all of its exports. When this returns, the process has ended."""
        self._deaths.forget(head)
        self._listings.pop(head, None)
        del self._start_attempts[head]
        self._stopping.add(head)
        end_first_wait(self._socket(head))
        try:
            await self._run(("systemctl", "stop", export_unit(head)), STOP_TIMEOUT_S)
        finally:
            self._stopping.discard(head)
        if listens(self._socket(head)):
            raise DeviceError(
                f"the export server for {head} is still running after {export_unit(head)} stopped",
                hint=(
                    f"find the process that holds {self._socket(head)} with `ss -xlp`, and stop it"
                ),
            )

    async def _settings(self, head: NodeId) -> ExportServer | None:
        """Returns the settings of the head's server. None if there is none, or if it has to be
        replaced because it hangs or was not set up completely."""
        try:
            async with self._server(head) as qmp:
                text = await qmp.execute(
                    "qom-get",
                    QMP_TIMEOUT_S,
                    path=f"/objects/{qmp_commands.SETTINGS_ID}",
                    property="identity",
                )
            return qmp_commands.read_settings(head, text)
        except (NotFoundError, UnreachableError, QmpError, DamagedError):
            return None

    async def _admit(self, server: ExportServer) -> None:
        """Lets only packets of the head reach the unit's sockets. The empty setting has to come
        first, or systemd would add to the addresses that were admitted before."""
        await self._run(
            (
                "systemctl",
                "set-property",
                "--runtime",
                export_unit(server.head),
                "IPAddressDeny=any",
                "IPAddressAllow=",
                *(f"IPAddressAllow={address}" for address in server.addresses),
            ),
            START_TIMEOUT_S,
        )

    async def _start(self, server: ExportServer) -> None:
        unit = export_unit(server.head)
        self._start_attempts[server.head] += 1
        self._listings.pop(server.head, None)  # a request during the stop may have read it again
        await self._run(("systemctl", "start", unit), START_TIMEOUT_S)
        for _ in range(int(START_TIMEOUT_S / _POLL_S)):
            if listens(self._socket(server.head)):
                break
            await asyncio.sleep(_POLL_S)
        else:
            raise DeviceError(
                f"{unit} did not start within {START_TIMEOUT_S:g} s",
                hint=f"see `journalctl -u {unit}`",
            )
        own = self._own_sockets.get(server.head)
        async with self._server(server.head) as qmp:
            del self._start_attempts[server.head]
            for command in qmp_commands.start_server(server, self._credentials_dir / unit, own):
                await _execute(qmp, command)

    # --- exports --------------------------------------------------------------------------

    async def add(self, export: Export, device: str, *, unaligned: bool = False) -> None:
        """Serves the device to the head. Raises DeviceError if the head has no server, and
        BusyError while another of the server's disks hangs."""
        async with self._adding:
            # The extent must be served nowhere else on this host.
            for other in await self.exports(export.extent):
                if other == export:
                    return
                raise ConflictError(
                    f"extent {export.extent} is served to {other.head} at epoch {other.epoch}",
                    hint="remove that export first",
                )
            wanted = io_threads.thread_id(device, export.extent)
            try:
                await self._ensure_thread(export, wanted)
                async with self._server(export.head) as qmp:
                    listing = await self._listing(qmp, export.head)
                    await _require_no_hung_disk(qmp, listing, export)
                    with self._changing(export.head):
                        if listing.draining:
                            await _delete_node(qmp, export.extent)  # left by an interrupted add
                        has_aio = await self._prepare(qmp, listing, export.head, wanted, device)
                        threaded = unaligned or _is_clone_source(device) or not has_aio
                        add_node = qmp_commands.add_node if threaded else qmp_commands.add_aio_node
                        await open_device(qmp, add_node(export, device))
                        await _add_export(qmp, listing, export, device)
                        listing.exports[export.extent] = export
                        listing.devices[export.extent] = device
            except NotFoundError as error:
                raise DeviceError(f"no export server runs for {export.head}") from error

    async def _ensure_thread(self, export: Export, wanted: str) -> None:
        """Creates the I/O thread, if the server and the limits allow it."""
        known = self._listings.get(export.head)
        if known is None or None in (known.version, known.objects):
            async with self._server(export.head) as qmp:
                known = await self._listing(qmp, export.head)
                known.version = await qmp.execute("query-version", QMP_TIMEOUT_S)
                await _objects(qmp, known)
        version, existing = known.version, io_threads.read_threads(known.objects)
        if io_threads.is_complete(version, wanted, existing):
            return
        total = 0
        for other in self._running():
            with contextlib.suppress(NotFoundError):
                async with self._server(other) as qmp:
                    total += len(await _threads(qmp))
        if io_threads.may_create(wanted, existing, total, self._threads_max):
            async with self._server(export.head) as qmp:
                listing = await self._listing(qmp, export.head)
                await _require_no_hung_disk(qmp, listing, export)
                listing.objects = None
                await _execute(qmp, io_threads.add_thread(wanted))

    async def _prepare(
        self, qmp: Qmp, listing: Listing, head: NodeId, wanted: str, device: str
    ) -> bool:
        """Warms up the thread that an export gets. Returns whether it will use Linux AIO."""
        if listing.version is None:
            listing.version = await qmp.execute("query-version", QMP_TIMEOUT_S)
        had_requests = self._has_aio_requests()
        if qmp_commands.major_version(listing.version) != warm_up.MAJOR:
            return had_requests
        if head not in self._due_s or self._due_s[head][0] != qmp.pid:
            self._due_s[head] = (qmp.pid, {})
        due_s, path = self._due_s[head][1], self._directories / head / "vu"
        threads = io_threads.read_threads(await _objects(qmp, listing))
        command = io_threads.in_thread(warm_up.add_export(head, path), wanted, threads)
        thread, clock = command[1].get("iothread", ""), asyncio.get_running_loop().time
        if due_s.get(thread, -math.inf) <= clock():
            is_warm = await _warm_up(qmp, head, device, command, path)
            has_aio = is_warm and had_requests and self._has_aio_requests()
            due_s[thread] = math.inf if has_aio else clock() + _WARM_UP_AGAIN_S
        return due_s[thread] == math.inf

    def _has_aio_requests(self) -> bool:
        return io_threads.has_aio_requests(self._threads_max, len(self._running()))

    async def remove(self, head: NodeId, extent: ExtentId) -> None:
        """Removes the export. A server that does not answer is stopped with all of its exports,
        since fencing must not depend on it.

        Raises DeviceError if the head is cut off, but its earlier requests still wait for the disk:
        ask again.
        """
        try:
            async with self._server(head) as qmp:
                listing = await self._listing(qmp, head)
                with self._changing(head):
                    listing.devices.pop(extent, None)
                    known = listing.exports.pop(extent, None)
                    await _cut(qmp, head, extent, DRAIN_TIMEOUT_S, known)
                    # QEMU refuses this while any export uses the device, whatever was listed.
                    await _delete_node(qmp, extent)
        except NotFoundError:
            return
        except UnreachableError:
            if extent != warm_up.EXTENT:  # no head can reach that export
                await self.stop_server(head)

    async def end_paths(
        self, head: NodeId, extent: ExtentId, epoch: int, *, write_back: bool = False
    ) -> None:
        """Cuts the head's connections and adds the export again. A fence that comes meanwhile waits
        for the server's lock, and then removes what was added here. An earlier fence has left no
        export to add."""
        async with self._server(head) as qmp:
            listing = await self._listing(qmp, head)
            export = listing.exports.get(extent)
            if export is None or export.epoch != epoch:
                raise NotFoundError(f"extent {extent} is not served to {head} at epoch {epoch}")
            await _require_no_hung_disk(qmp, listing, export)
            with self._changing(head):
                try:
                    await _cut(qmp, head, extent, END_PATHS_S, export)
                except DeviceError as error:
                    raise BusyError(error.message, hint=error.hint) from error
                device = (listing.devices or await _open_devices(qmp)).get(extent, "")
                await _add_export(qmp, listing, export, device, write_back=write_back)

    async def ended(self) -> NodeId:
        return await self._deaths.next()

    def _socket(self, head: NodeId) -> Path:
        return self._directories / head / "qmp"

    @contextlib.asynccontextmanager
    async def _server(self, head: NodeId) -> AsyncIterator[Qmp]:
        """Opens a connection to the head's server that no other task uses. Raises NotFoundError if
        no server runs."""
        async with self._heads[head], contextlib.AsyncExitStack() as connection:
            try:
                qmp = await connection.enter_async_context(
                    connect(self._socket(head), QMP_TIMEOUT_S)
                )
            except NotFoundError as error:
                if listens(self._socket(head)):
                    raise UnreachableError(f"{error.message}, but its server runs") from error
                raise
            if head not in self._stopping:
                self._deaths.watch(head, qmp.pid)
            yield qmp


async def _execute(qmp: Qmp, command: qmp_commands.Command) -> None:
    name, arguments = command
    await qmp.execute(name, QMP_TIMEOUT_S, **arguments)


async def _warm_up(
    qmp: Qmp, head: NodeId, device: str, add_export: qmp_commands.Command, path: Path
) -> bool:
    """Returns whether the thread has completed a read."""
    is_warm = False
    # The client outlasts the export, whose removal would race with a disconnection
    # (util/vhost-user-server.c, vhost_user_server_stop).
    with socket(AF_UNIX) as client:
        try:
            await open_device(qmp, warm_up.add_node(head, device))
            await _execute(qmp, add_export)
            await warm_up.run(client, path)
            is_warm = True
        except (QmpError, OSError) as error:
            log.warning("export server for %s: %s gets the thread pool: %r", head, device, error)
        await _cut(qmp, head, warm_up.EXTENT, DRAIN_TIMEOUT_S)
    await _delete_node(qmp, warm_up.EXTENT)
    return is_warm


async def _require_no_hung_disk(qmp: Qmp, listing: Listing, changed: Export) -> None:
    """Raises BusyError if another export is cut off, but still waits for its disk.

    To add or remove any export, newer QEMU stops all of them until every request has completed
    (block/graph-lock.c, bdrv_graph_wrlock). Only fencing cannot be postponed.
    """
    draining = [export.extent for export in listing.draining if export.extent != changed.extent]
    if draining and await _has_graph_lock(qmp):
        raise BusyError(
            f"the export server for {changed.head} waits for the disk of extent {draining[0]}",
            hint="if the disk does not answer any more, pull it or restart this host",
        )


async def _has_graph_lock(qmp: Qmp) -> bool:
    version = await qmp.execute("query-version", QMP_TIMEOUT_S)
    return qmp_commands.major_version(version) > _LAST_MAJOR_WITHOUT_GRAPH_LOCK


async def _threads(qmp: Qmp) -> list[str]:
    return io_threads.read_threads(await qmp.execute("qom-list", QMP_TIMEOUT_S, path="/objects"))


async def _objects(qmp: Qmp, listing: Listing) -> object:
    if listing.objects is None:
        listing.objects = await qmp.execute("qom-list", QMP_TIMEOUT_S, path="/objects")
    return listing.objects


async def _add_export(
    qmp: Qmp, listing: Listing, export: Export, device: str, *, write_back: bool = False
) -> None:
    """Adds the export. The thread is named each time, because a node returns to the main thread
    when its export is removed (block.c, bdrv_root_unref_child)."""
    objects = await _objects(qmp, listing)
    command = qmp_commands.add_export(export, write_back=write_back)
    command = qmp_commands.with_promise(command, objects)
    wanted = io_threads.thread_id(device, export.extent)
    await _execute(qmp, io_threads.in_thread(command, wanted, io_threads.read_threads(objects)))


async def _open_devices(qmp: Qmp) -> dict[ExtentId, str]:
    nodes = await qmp.execute("query-named-block-nodes", QMP_TIMEOUT_S, flat=True)
    return qmp_commands.read_devices(nodes)


async def open_device(qmp: Qmp, command: qmp_commands.Command) -> None:
    """Lets the server open the device, once udev has given the server's user access to it."""
    loop = asyncio.get_running_loop()
    deadline_s = loop.time() + OPEN_TIMEOUT_S
    while True:
        try:
            await _execute(qmp, command)
        except QmpError as error:
            if not error.is_denied:
                raise
            if loop.time() > deadline_s:
                raise DeviceError(
                    f"{error} after {OPEN_TIMEOUT_S:g} s",
                    hint=(
                        "udev should assign extents to the group vastsky-export: see `journalctl "
                        "-u systemd-udevd`, restart that unit, and run `udevadm trigger "
                        "--subsystem-match=block --property-match='DM_NAME=vastsky-extent-*'`"
                    ),
                ) from error
        else:
            return
        await asyncio.sleep(_POLL_S)


async def _cut(
    qmp: Qmp, head: NodeId, extent: ExtentId, within_s: float, known: Export | None = None
) -> None:
    """Removes the extent's exports, and waits until their last request has left the disk. Until
    then QEMU lists them. It does not carry out requests that it had not read yet (nbd/server.c,
    nbd_trip). If the `known` export goes promptly, nothing is listed."""
    try:
        async with asyncio.timeout(within_s):
            with contextlib.suppress(QmpError):  # it is draining or gone
                if known is not None and await _delete_export(qmp, known):
                    return
            while True:
                answer = await qmp.execute("query-block-exports", QMP_TIMEOUT_S)
                ours = [e for e in qmp_commands.read_exports(head, answer) if e.extent == extent]
                if not ours:
                    return
                for export in ours:
                    if export in qmp_commands.draining_exports(head, answer):
                        await qmp.is_deleted(qmp_commands.export_id(export), _EVENT_WAIT_S)
                    else:
                        await _delete_export(qmp, export)
    except TimeoutError as error:
        raise DeviceError(
            f"extent {extent} is cut off from {head}, but requests still wait on the disk after"
            f" {within_s:g} s",
            hint="if the disk does not answer any more, pull it or restart this host",
        ) from error


async def _delete_export(qmp: Qmp, export: Export) -> bool:
    """Cuts the export's connections. Returns whether its requests have ended promptly."""
    export_id = qmp_commands.export_id(export)
    await qmp.execute("block-export-del", QMP_TIMEOUT_S, id=export_id, mode="hard")
    return await qmp.is_deleted(export_id, _EVENT_WAIT_S)


async def _delete_node(qmp: Qmp, extent: ExtentId) -> None:
    """Makes the server close the device, if it has it open."""
    node = qmp_commands.node_name(extent)
    try:
        await qmp.execute("blockdev-del", QMP_TIMEOUT_S, node_name=node)
    except QmpError:
        # QEMU has one error class for "no such node" and for "in use": look which it was.
        if extent in await _open_devices(qmp):
            raise


async def _close_unexported(qmp: Qmp, exported: Container[ExtentId]) -> dict[ExtentId, str]:
    """Closes the devices that an interrupted change has left open without an export, and returns
    the others. Nothing else would close them, and their extents could never be removed."""
    devices = await _open_devices(qmp)
    for extent in [each for each in devices if each not in exported]:
        await qmp.execute("blockdev-del", QMP_TIMEOUT_S, node_name=qmp_commands.node_name(extent))
        del devices[extent]
    return devices


def _is_clone_source(device: str) -> bool:
    uuid = sysfs.attribute(sysfs.BLOCK / Path(device).name / "dm" / "uuid") or ""
    return CloneExtentName.parse(uuid) is not None


def _same_listener(running: ExportServer, wanted: ExportServer) -> bool:
    return (
        running.port == wanted.port
        and running.encryption is wanted.encryption
        and qmp_commands.listen_host(running.addresses)
        == qmp_commands.listen_host(wanted.addresses)
    )


def _head_of(path: Path) -> NodeId:
    try:
        return node_id(path.parent.name)
    except InvalidError as error:
        raise DeviceError(
            f"{path} is not an export server's socket", hint=f"remove it: `rm {path}`"
        ) from error
