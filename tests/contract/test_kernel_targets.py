"""Extents that are served by the kernel's targets and reached by its drivers: by iSCSI and by NVMe
over TCP. Only a real kernel shows this.

The storage host and the head are the same here.
"""

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial

import pytest
import pytest_asyncio
from msgspec.structs import replace

from tests.contract.lab_world import LabWorld, aside
from vastskyd.model.cluster.network import ISCSI_PORT, NVME_PORT
from vastskyd.model.cluster.records import Encryption, Transport
from vastskyd.model.device_names import LegName, PathName
from vastskyd.model.errors import (
    BusyError,
    ConflictError,
    DeniedError,
    DeviceError,
    LateError,
    NotFoundError,
    UnreachableError,
)
from vastskyd.model.ids import ExtentId, NodeId, VolumeId
from vastskyd.model.state.desired_state import Endpoint
from vastskyd.model.units import MIB
from vastskyd.node.transports import shorten_timeouts
from vastskyd.ports.transport import REQUEST_TIMEOUT_S, Export, LegPath
from vastskyd.transports.iscsi import initiator, sockets
from vastskyd.transports.kernel_target import KernelTarget
from vastskyd.transports.nvme.names import host_name, secret_host_name

HEAD, STORE = NodeId("head1"), NodeId("store1")
EXTENT = ExtentId("1" * 16)
NAME = f"{EXTENT}-{'a' * 32}"
LEG = LegName(VolumeId("0123456789abcdef01234567"), 0, EXTENT, 3)
SIZE_BYTES = 16 * MIB
PORTS = {Transport.ISCSI: ISCSI_PORT, Transport.NVME: NVME_PORT}
ISCSI_TARGETS = "/sys/kernel/config/target/iscsi"
NVMET = "/sys/kernel/config/nvmet"
# How an add ends that was interrupted, and the target that it leaves.
INTERRUPTIONS = {
    Transport.ISCSI: f"cd {ISCSI_TARGETS}/iqn.2026-01.org.vastsky:extent.{EXTENT}.3/tpgt_1;"
    " echo 0 > enable; rm lun/lun_0/device",
    Transport.NVME: f"rm {NVMET}/ports/*/subsystems/*:extent.{EXTENT}.3",
}


class Served:
    """An extent that is served by a transport, and its head."""

    def __init__(self, world: LabWorld, transport: Transport, device: str) -> None:
        self.world = world
        self.transport = transport
        self.device = device
        sector_bytes = 512 if transport is Transport.ISCSI else 0
        self.export = Export(HEAD, EXTENT, 3, NAME, transport, sector_bytes)

    @property
    def target(self) -> KernelTarget:
        return self.world.targets[self.transport]

    async def paths(self) -> tuple[LegPath, ...]:
        found = await self.world.kernel.initiator.paths()
        return tuple(path for path in found if path.transport is self.transport)

    async def has_requests(self, disk: str) -> bool:
        return self.world.kernel.statistics.progress([disk]).get(disk, (0, 0))[1] > 0

    async def is_dead(self) -> bool:
        return not any(path.alive for path in await self.paths())

    async def connect(
        self,
        turn: int = 1,
        *,
        extent: ExtentId = EXTENT,
        name: str = "",
        port: int = 0,
        timeout_s: int = REQUEST_TIMEOUT_S,
    ) -> str:
        endpoint = Endpoint(
            network=0,
            address="127.0.0.1",
            port=port or PORTS[self.transport],
            transport=self.transport,
        )
        path = PathName(extent, self.export.epoch, 0, turn)
        name = name or f"{extent}-{'a' * 32}"
        return await self.world.kernel.initiator.connect(
            path, endpoint, name, Encryption.TLS, STORE, "127.0.0.1", timeout_s
        )


@pytest_asyncio.fixture(params=PORTS)
async def served(request: pytest.FixtureRequest, world: LabWorld) -> AsyncIterator[Served]:
    """In the end nothing of it is left."""
    (disk,) = await world.make_legs(1, SIZE_BYTES)
    served = Served(world, request.param, disk)
    await served.target.add(served.export, disk)
    yield served
    await aside(f"dmsetup resume {disk}")
    for export in await served.target.exports():
        await served.target.remove(export.head, export.extent)
    for path in await served.paths():
        await world.kernel.initiator.disconnect(path.device)
    assert await served.paths() == ()


async def eventually(what: str, holds: Callable[[], Awaitable[bool]], within_s: float) -> float:
    begun_s = time.monotonic()
    while time.monotonic() < begun_s + within_s:
        if await holds():
            return time.monotonic() - begun_s
        await asyncio.sleep(0.05)
    raise AssertionError(f"{what}: not within {within_s} s")


async def test_writes_reach_the_disk(served: Served) -> None:
    world = served.world
    disk = await served.connect()
    assert await served.connect() == disk
    (path,) = await served.paths()
    assert path == LegPath(disk, PathName(EXTENT, 3, 0, 1), True, served.transport)
    await world.write(disk, 4096, b"x" * 4096)
    assert await world.read(served.device, 4096, 4096) == b"x" * 4096
    assert await served.target.exports() == (served.export,)
    await world.kernel.initiator.disconnect(disk)
    assert await served.paths() == ()


async def until_free(served: Served) -> None:
    """Waits until the extent can be reached again. The NVMe target of Linux 6.12.117 does not
    always answer a wrong key. The driver waits for that for a minute (`admin_timeout`), and other
    attempts with it."""
    async with asyncio.timeout(90):
        while True:
            with contextlib.suppress(LateError):
                await served.world.kernel.initiator.disconnect(await served.connect())
                return
            await asyncio.sleep(0.5)


async def test_unauthorised_initiators_cannot_connect(served: Served) -> None:
    is_nvme = served.transport is Transport.NVME
    with pytest.raises((DeniedError, LateError) if is_nvme else DeniedError):
        await served.connect(name=f"{EXTENT}-{'b' * 32}")
    await until_free(served)
    with pytest.raises((UnreachableError, NotFoundError)):
        await served.connect(extent=ExtentId("2" * 16))
    with pytest.raises(UnreachableError):
        await served.connect(port=PORTS[served.transport] + 10)
    assert await served.paths() == ()


async def test_an_extent_is_served_at_one_epoch(served: Served) -> None:
    await served.target.add(served.export, served.device)
    with pytest.raises(ConflictError):
        await served.target.add(replace(served.export, epoch=4), served.device)
    disk = await served.connect()
    await served.target.remove(HEAD, EXTENT)
    with pytest.raises(OSError, match=r"error|No such device"):
        await served.world.write(disk, 0, b"x" * 4096)
    later = replace(served.export, epoch=4, sector_bytes=8 * served.export.sector_bytes)
    await served.target.add(later, served.device)
    assert await served.target.exports() == (later,)
    with pytest.raises(NotFoundError):
        await served.target.end_paths(HEAD, EXTENT, 3)


async def test_partial_setup_is_replaced(served: Served) -> None:
    await aside(INTERRUPTIONS[served.transport])
    (left,) = await served.target.exports()
    assert left.name == ""
    await served.target.add(served.export, served.device)
    await served.world.write(await served.connect(), 0, b"x" * 4096)


@pytest.mark.parametrize("ended_by", ["timeout", "shutdown", "head"])
async def test_the_newest_acknowledged_write_stays(served: Served, ended_by: str) -> None:
    """The storage host's disk holds a write longer than its connection lasts."""
    world, target = served.world, served.target
    old = await served.connect(1, timeout_s=3 if ended_by == "timeout" else REQUEST_TIMEOUT_S)
    if ended_by == "shutdown":
        await shorten_timeouts(world.calls)
    leg = await world.kernel.dm.ensure_leg(LEG, (old,), SIZE_BYTES)
    await aside(f"dmsetup suspend {served.device}")
    first = asyncio.ensure_future(world.write(leg, 0, b"1" * 4096))
    if ended_by == "head":
        await eventually("the write is in flight", partial(served.has_requests, old), 10)
        await asyncio.wait_for(world.kernel.initiator.disconnect(old), 10)
    await eventually("the connection is dead", served.is_dead, 15)
    assert not first.done()
    with pytest.raises(BusyError):
        await target.end_paths(HEAD, EXTENT, 3)
    await aside(f"dmsetup resume {served.device}")

    async def has_ended() -> bool:
        try:
            await target.end_paths(HEAD, EXTENT, 3)
        except NotFoundError:
            await target.add(served.export, served.device)
        except DeviceError:
            return False
        return True

    await eventually("the paths have ended", has_ended, 20)
    new = await served.connect(2)
    await world.kernel.dm.ensure_leg(LEG, (new,), SIZE_BYTES)
    await asyncio.wait_for(first, 20)
    await world.write(leg, 0, b"2" * 4096)
    assert await world.read(served.device, 0, 4096) == b"2" * 4096
    await world.kernel.dm.remove(LEG.dm_name())


@pytest.mark.parametrize(
    ("served", "by_reset"),
    [(Transport.ISCSI, False), (Transport.ISCSI, True), (Transport.NVME, False)],
    indirect=["served"],
)
async def test_requests_wait_until_the_head_disconnects(served, by_reset, monkeypatch):
    if by_reset:  # as without CONFIG_INET_DIAG_DESTROY
        monkeypatch.setattr(sockets, "abort", sockets.reset)
    disk = await served.connect()
    monkeypatch.delattr(initiator, "_run")  # the logout needs no process
    await aside(f"udevadm settle; dmsetup suspend {served.device}")
    write = asyncio.ensure_future(served.world.write(disk, 0, b"1" * MIB))
    assert not (await asyncio.wait([write], timeout=12))[0]
    assert await served.has_requests(disk)
    twice = asyncio.gather(*(served.world.kernel.initiator.disconnect(disk) for _ in range(2)))
    await eventually("it is dead", served.is_dead, 1)
    with pytest.raises(OSError, match=r"error|No such device"):
        await asyncio.wait_for(write, 3)
    await twice
    assert await served.paths() == ()


@pytest.mark.parametrize("is_idle", [False, True])
async def test_silent_network_is_detected_and_io_is_queued(served: Served, is_idle: bool) -> None:
    world = served.world
    old = await served.connect(1)
    leg = await world.kernel.dm.ensure_leg(LEG, (old,), SIZE_BYTES)
    chain = "{ type filter hook input priority 0; }"
    await aside(
        f"nft add table inet cut; nft 'add chain inet cut in {chain}';"
        f" nft add rule inet cut in tcp dport {PORTS[served.transport]} drop"
    )
    try:
        if is_idle:
            assert await eventually("it is dead", served.is_dead, 20) < 6
        write = asyncio.ensure_future(world.write(leg, 0, b"1" * 4096))
        assert await eventually("it is dead", served.is_dead, 20) < 6
    finally:
        await aside("nft delete table inet cut")
    assert not write.done()
    await served.target.end_paths(HEAD, EXTENT, 3)
    new = await served.connect(2)
    await world.kernel.dm.ensure_leg(LEG, (new,), SIZE_BYTES)
    await asyncio.wait_for(write, 20)
    await world.kernel.dm.remove(LEG.dm_name())


async def test_udev_and_the_search_for_disks_leave_legs_alone(served: Served) -> None:
    disk = await served.connect()
    await aside("udevadm settle")
    assert "VASTSKY_INTERNAL=1" in await aside(f"udevadm info -q property {disk}")
    found = {device.path for device in await served.world.disks.list(reread=True)}
    assert found
    assert disk not in found


@pytest.mark.parametrize("served", [Transport.ISCSI], indirect=True)
async def test_iscsi_sessions_are_counted_until_they_close(served: Served) -> None:
    """The removal of a target waits for this count."""
    target = f"{ISCSI_TARGETS}/iqn.2026-01.org.vastsky:extent.{EXTENT}.3"

    async def counts(sessions: int) -> bool:
        text = await aside(f"cat {target}/fabric_statistics/iscsi_instance/sessions")
        return int(text) == sessions

    await served.connect()
    assert await counts(1)
    await aside(f"echo 0 > {target}/tpgt_1/enable")
    await eventually("the session has closed", partial(counts, 0), 5)


async def test_other_iscsi_targets_and_sessions_stay(world: LabWorld) -> None:
    target, portal = "iqn.2020-01.com.example:theirs", "127.0.0.1:3260"
    group, devices = f"{ISCSI_TARGETS}/{target}/tpgt_1", f"{ISCSI_TARGETS}/../core/fileio_0"
    await aside(
        "modprobe iscsi_target_mod;"
        f" truncate -s 16M /root/theirs; mkdir -p {devices}/theirs {group}/lun/lun_0;"
        f" echo fd_dev_name=/root/theirs,fd_dev_size=16777216 > {devices}/theirs/control;"
        f" echo 1 > {devices}/theirs/enable; ln -s {devices}/theirs {group}/lun/lun_0/theirs;"
        f" echo 1 > {group}/attrib/generate_node_acls; echo 0 > {group}/attrib/authentication;"
        f" mkdir {group}/np/{portal}; echo 1 > {group}/enable;"
        f" iscsiadm -m discovery -t st -p {portal}; iscsiadm -m node -T {target} --login"
    )
    look = partial(aside, f"iscsiadm -m node -T {target}; iscsiadm -m session | grep theirs")
    before = await look()
    await serve_and_remove(world, Transport.ISCSI)
    assert await look() == before
    await aside(f"iscsiadm -m node -T {target} --logout; iscsiadm -m node -T {target} -o delete")
    await aside(f"rmdir {group}/np/{portal}")


async def test_other_nvme_subsystems_and_connections_stay(world: LabWorld) -> None:
    name = "nqn.2020-01.com.example:theirs"
    subsystem, port = f"{NVMET}/subsystems/{name}", f"{NVMET}/ports/1"
    await aside(
        f"truncate -s 16M /root/theirs; mkdir -p {subsystem}/namespaces/1 {port};"
        f" echo 1 > {subsystem}/attr_allow_any_host;"
        f" echo -n /root/theirs > {subsystem}/namespaces/1/device_path;"
        f" echo 1 > {subsystem}/namespaces/1/enable; echo tcp > {port}/addr_trtype;"
        f" echo ipv4 > {port}/addr_adrfam; echo 127.0.0.1 > {port}/addr_traddr;"
        f" echo 4420 > {port}/addr_trsvcid; ln -s {subsystem} {port}/subsystems/theirs;"
        f" nvme connect -t tcp -a 127.0.0.1 -s 4420 -n {name}"
    )
    look = partial(aside, f"nvme list-subsys | grep -A5 theirs; find {subsystem} {port} -type l")
    before = await look()
    assert " live" in before
    await serve_and_remove(world, Transport.NVME)
    assert await look() == before
    await aside(
        f"nvme disconnect -n {name}; rm {port}/subsystems/theirs;"
        f" rmdir {port} {subsystem}/namespaces/1 {subsystem}"
    )


async def serve_and_remove(world: LabWorld, transport: Transport) -> None:
    (device,) = await world.make_legs(1, SIZE_BYTES)
    served = Served(world, transport, device)
    await served.target.add(served.export, device)
    assert await served.target.exports() == (served.export,)
    await world.kernel.initiator.disconnect(await served.connect())
    await served.target.remove(HEAD, EXTENT)
    assert await served.target.exports() == ()


@pytest.mark.parametrize("served", [Transport.NVME], indirect=True)
async def test_nvme_queues_are_bounded_and_secrets_hidden(served: Served) -> None:
    disk = await served.connect()
    controller = "/sys/class/nvme/$(cd /sys/class/nvme; grep -l tcp */transport | cut -d/ -f1)"
    modes = await aside(f"cd {controller}; stat -c %a hostnqn dhchap_secret dhchap_ctrl_secret")
    assert set(modes.split()) == {"600"}
    queue = f"{controller}/nvme*/queue"
    requests = int(await aside(f"cat {queue}/nr_requests"))
    kib = int(await aside(f"cat /sys/block/{disk.removeprefix('/dev/')}/queue/max_sectors_kb"))
    assert requests * kib <= 16 * 1024


@pytest.mark.parametrize("served", [Transport.NVME], indirect=True)
async def test_a_long_key_makes_the_host_nqn_secret(served: Served) -> None:
    name = f"{EXTENT}-{'b' * 48}"
    secret = f"{NVMET}/hosts/{secret_host_name(HEAD, EXTENT, 3, name)}"
    assert not secret.endswith(host_name(HEAD, EXTENT, 3))
    await served.target.remove(HEAD, EXTENT)
    await served.target.add(replace(served.export, name=name), served.device)
    assert await served.target.exports() == (replace(served.export, name=name),)
    assert (await aside(f"ls -d {NVMET}/hosts/*")).split() == [secret]
    await served.connect(name=name)
