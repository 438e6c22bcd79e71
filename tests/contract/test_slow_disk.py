"""Tests that a slow but healthy disk answers all that the kernel sends at a time before the
connection counts as dead. Only a real kernel shows this."""

import os
import socket
from pathlib import Path
from typing import cast

import pytest

from tests.contract.lab_world import LabWorld, aside
from tests.contract.nbd_fixtures import LEG, MIB, alive, connect
from tests.contract.world import Served, World
from vastskyd.ports.devicemapper import PathCondition
from vastskyd.transports.nbd import netlink, queue_limits
from vastskyd.transports.nbd.handshake import negotiate

SIZE = 64 * MIB
GROUP = Path("/sys/fs/cgroup/slow-disk")

# cgroup-v2's io.max. Each command takes longer than the 3 s that a request may take.
BYTES = f"wbps={8 * MIB}"
WRITES = "wiops=40"
RANDOM = (
    "fio --name=random --filename={} --rw=randwrite --bs=4k --iodepth=128 --ioengine=libaio"
    " --direct=1 --size=64M --io_size=1M"
)


async def slow_down(world: World, disk: str, served: Served, most: str) -> None:
    """Delays what the server writes to the disk."""
    lab = cast(LabWorld, world)
    number = os.stat(lab.disk_below(disk)).st_rdev
    limit = f"{os.major(number)}:{os.minor(number)} {most}"
    await aside(
        f"echo +io > {GROUP.parent}/cgroup.subtree_control && mkdir -p {GROUP}"
        f" && echo {lab.server_pid(served)} > {GROUP}/cgroup.procs"
        f" && echo '{limit}' > {GROUP}/io.max"
    )


@pytest.mark.parametrize(
    ("most", "command"),
    [
        (BYTES, "blkdiscard -z {}"),
        (BYTES, "blkdiscard {}"),
        (BYTES, "dd if=/dev/zero of={} bs=1M count=64 conv=fsync"),
        (WRITES, RANDOM),
    ],
)
async def test_connection_survives_a_slow_disk(world: World, most: str, command: str) -> None:
    (disk,) = await world.make_legs(1, SIZE)
    served = await world.serve(disk)
    device = await connect(world, served)
    leg = await world.kernel.dm.ensure_leg(LEG, (device,), SIZE)
    await slow_down(world, disk, served, most)
    await aside(f"timeout 60 {command.format(leg)}")
    assert await alive(world, device)
    ((_, condition),) = (await world.kernel.dm.leg_status(LEG)).paths
    assert condition is PathCondition.ACTIVE


def connect_with_all_offers(served: Served) -> int:
    """Connects like other programs do, and returns the device's index."""
    plain = socket.create_connection((served.endpoint.address, served.endpoint.port), 5)
    connection, negotiated = negotiate(plain, served.export_name, None)
    connection.settimeout(None)
    family = netlink.family()
    assert family is not None
    with connection:
        return netlink.connect(
            family,
            netlink.Connection(
                connection.fileno(), SIZE, 512, negotiated.flags, 3, 1, "somebody-else"
            ),
        )


def zeroes_at_once(index: int) -> int:
    return int(Path(f"/sys/block/nbd{index}/queue/write_zeroes_max_bytes").read_text())


async def test_settings_of_an_earlier_connection_are_not_inherited(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    (disk,) = await world.make_legs(1, SIZE)
    served = await world.serve(disk)
    with monkeypatch.context() as other_program:
        other_program.setattr(queue_limits, "USABLE_FLAGS", 0xFFFF)
        other_program.setattr(netlink, "_DESTROY_ON_DISCONNECT", 0)
        index = connect_with_all_offers(served)
    assert zeroes_at_once(index) > SIZE
    family = netlink.family()
    assert family is not None
    netlink.disconnect(family, index)
    device = await connect(world, served)
    assert zeroes_at_once(int(device.removeprefix("/dev/nbd"))) == 0
