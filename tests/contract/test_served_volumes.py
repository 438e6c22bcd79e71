"""Volumes that are served by iSCSI to other machines. Only a real kernel shows this.

The head and the machine are the same here.
"""

import asyncio
import fcntl
import os
import struct
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio
from msgspec.structs import replace

from tests.contract.lab_world import LabWorld, aside
from tests.contract.mirror_fixtures import held
from vastskyd.model.cluster.serving import Serving
from vastskyd.model.errors import DeviceError
from vastskyd.model.export_names import served_target
from vastskyd.model.ids import VolumeId
from vastskyd.model.state.needs import Need, NeedKind, Unmet
from vastskyd.model.units import MIB
from vastskyd.ports.volume_target import ServedVolume

VOLUME = VolumeId("0123456789abcdef01234567")
TARGET = served_target(VOLUME)
SECRET = "5c1e7d09a4b3f286"
ADDRESS = "10.77.0.200/24"
IOC_PR_REGISTER = 0x401870C8  # linux/pr.h; returns a status other than 0 if the disk refuses
ELSEWHERE = "192.0.2.10/24"


def own_initiator() -> str:
    text = Path("/etc/iscsi/initiatorname.iscsi").read_text()
    return text.partition("InitiatorName=")[2].split()[0]


@pytest_asyncio.fixture
async def served(world: LabWorld) -> AsyncIterator[ServedVolume]:
    (disk,) = await world.make_legs(1, 16 * MIB)
    serving = Serving(
        initiators=tuple(sorted((own_initiator(), "iqn.1991-05.com.microsoft:win1"))),
        user="data",
        secret=SECRET,
        address=ADDRESS,
    )
    yield ServedVolume(VOLUME, disk, serving)
    await aside(f"iscsiadm -m node -T {TARGET} -u; iscsiadm -m node -T {TARGET} -o delete; true")
    for each in await world.kernel.volume_target.served():
        await world.kernel.volume_target.stop(each)


async def log_in(secret: str) -> str:
    settings = {"authmethod": "CHAP", "username": "data", "password": secret}
    said = " ".join(f"-n node.session.auth.{name} -v {value}" for name, value in settings.items())
    update = f"iscsiadm -m node -T {TARGET} -o update"
    await aside("iscsiadm -m discovery -t sendtargets -p 10.77.0.200")
    for setting in said.split("-n ")[1:]:
        await aside(f"{update} -n {setting}")
    return await aside(f"iscsiadm -m node -T {TARGET} --login")


async def initiators_disk() -> str:
    link = f"/dev/disk/by-path/ip-10.77.0.200:3260-iscsi-{TARGET}-lun-0"
    return (await aside(f"udevadm wait --timeout=20 {link} && realpath {link}")).strip()


async def test_initiator_finds_the_volume_at_its_address(
    world: LabWorld, served: ServedVolume
) -> None:
    target = world.kernel.volume_target
    await target.serve(served)
    assert await target.served() == (served,)
    assert await target.initiators(VOLUME) == ()
    with pytest.raises(AssertionError, match="authorization"):
        await log_in("wrong" + SECRET)
    await log_in(SECRET)
    assert await target.initiators(VOLUME) == (own_initiator(),)
    disk = await initiators_disk()
    await world.write(disk, 0, b"x" * 4096)
    assert await world.read(served.device, 0, 4096) == b"x" * 4096
    await target.stop(served)
    assert await target.served() == ()
    assert ADDRESS.partition("/")[0] not in await aside("ip address")


async def test_partial_setup_of_an_interrupted_daemon(
    world: LabWorld, served: ServedVolume
) -> None:
    target = world.kernel.volume_target
    await target.serve(served)
    await aside(f"echo 0 > /sys/kernel/config/target/iscsi/{TARGET}/tpgt_1/enable")
    (left,) = await target.served()
    assert left != served
    await target.stop(left)
    await target.serve(served)
    assert await target.served() == (served,)


async def test_address_outside_the_hosts_networks(world: LabWorld, served: ServedVolume) -> None:
    elsewhere = replace(served, serving=replace(served.serving, address=ELSEWHERE))
    with pytest.raises(DeviceError, match="no interface in the network"):
        await world.kernel.volume_target.serve(elsewhere)


async def test_each_write_is_flushed_before_it_is_acknowledged(
    world: LabWorld, served: ServedVolume
) -> None:
    await world.kernel.volume_target.serve(served)
    await log_in(SECRET)
    disk = await initiators_disk()
    sysfs = f"/sys/block/{disk.removeprefix('/dev/')}"
    assert await aside(f"cat {sysfs}/queue/write_cache") == "write through\n"
    assert (await aside(f"cat {sysfs}/device/model")).strip() == "IBLOCK"
    before = await world.flushes(served.device)
    await aside(f"dd if=/dev/zero of={disk} bs=4k count=5 oflag=direct")
    assert await world.flushes(served.device) - before >= 5


async def test_reservations_and_exclusive_use_on_the_head_are_refused(
    world: LabWorld, served: ServedVolume
) -> None:
    await world.kernel.volume_target.serve(served)
    await log_in(SECRET)
    with open(await initiators_disk(), "r+b") as disk:  # noqa: ASYNC230
        key = bytearray(struct.pack("=QQII", 0, 1, 0, 0))
        assert await asyncio.to_thread(fcntl.ioctl, disk, IOC_PR_REGISTER, key) != 0
    with pytest.raises(OSError, match="busy"):
        os.open(served.device, os.O_RDONLY | os.O_EXCL)


@pytest.mark.parametrize("address", [ADDRESS, ""], ids=["own-address", "any-address"])
async def test_disconnecting_does_not_wait_for_held_writes(
    world: LabWorld, served: ServedVolume, address: str
) -> None:
    """With two sessions: the kernel would close the second only after the first one's I/O."""
    target = world.kernel.volume_target
    if not address:
        await aside(f"ip address add {ADDRESS} dev eth0")
    await target.serve(replace(served, serving=replace(served.serving, address=address)))
    await log_in(SECRET)
    await initiators_disk()
    session = (await aside("ls /sys/class/iscsi_session")).strip().removeprefix("session")
    await aside(f"iscsiadm -m session -r {session} -o new && udevadm settle")
    disks = (await aside("ls /sys/class/iscsi_session/*/device/target*/*/block | grep ^sd")).split()
    assert len(disks) == 2
    await aside(f"dmsetup suspend {served.device}")
    writes = [
        asyncio.ensure_future(world.write(f"/dev/{disk}", number * MIB, b"x" * 4096))
        for number, disk in enumerate(disks)
    ]
    try:
        assert await held(writes[0])
        await target.disconnect(VOLUME)
    finally:
        await aside(f"dmsetup resume {served.device}")
    done, _ = await asyncio.wait(writes, timeout=5)
    assert not done
    await aside(f"iscsiadm -m node -T {TARGET} -u; ip address delete {ADDRESS} dev eth0; true")
    for result in await asyncio.gather(*writes, return_exceptions=True):
        assert isinstance(result, OSError)


@pytest.mark.parametrize("floating_first", [True, False])
async def test_volumes_with_and_without_an_address_share_the_port(
    world: LabWorld, served: ServedVolume, floating_first: bool
) -> None:
    (disk,) = await world.make_legs(1, 16 * MIB)
    plain = ServedVolume(VolumeId("f" * 24), disk, replace(served.serving, address=""))
    for each in (served, plain) if floating_first else (plain, served):
        await world.kernel.volume_target.serve(each)
    own = (await aside("ip -4 -brief address show eth1")).split()[2].partition("/")[0]
    for address, target in ((own, served_target(plain.volume)), ("10.77.0.200", TARGET)):
        found = await aside(f"iscsiadm -m discovery -t sendtargets -o nonpersistent -p {address}")
        assert f"{address}:3260,1 {target}" in found


async def test_what_keeps_a_unit_from_starting_is_found(world: LabWorld) -> None:
    cases = {
        "": {"state": "masked"},
        "User=root": {"state": "bad-setting"},
        "ExecStart=/opt/gone -f": {"lacks": Need(kind=NeedKind.PROGRAM, name="/opt/gone")},
        "ExecStart=true\nUser=gone": {"lacks": Need(kind=NeedKind.USER, name="gone")},
    }
    expected = []
    for number, (lines, found) in enumerate(cases.items()):
        need = Need(kind=NeedKind.UNIT, name=f"unready-{number}.service")
        path = Path("/run/systemd/system", need.name)
        await asyncio.to_thread(path.write_text, lines and f"[Service]\n{lines}\n")
        expected.append(Unmet(need=need, **found))
    try:
        await aside("systemctl daemon-reload")
        assert await world.kernel.volume_target.unmet([each.need for each in expected]) == expected
    finally:
        await aside("rm /run/systemd/system/unready-*")
