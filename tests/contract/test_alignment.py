"""Compares the probe for the kernel's alignment check with what happens to a leg."""

import errno
import mmap
import os
from pathlib import Path

import pytest

from tests.contract.world import World
from vastskyd.model.device_names import LegName
from vastskyd.model.ids import ExtentId, VolumeId
from vastskyd.model.units import MIB
from vastskyd.ports.devicemapper import PathCondition

LEG = LegName(VolumeId("0123456789abcdef01234567"), 0, ExtentId("1" * 16), 1)


def dm_devices() -> set[Path]:
    return set(Path("/sys/block").glob("dm-*"))


async def test_the_probe_predicts_whether_a_misaligned_read_fails_a_path(world: World) -> None:
    dm, before = world.kernel.dm, dm_devices()
    is_safe = await dm.protect_alignment()
    assert dm_devices() == before
    device = await dm.ensure_leg(LEG, await world.make_legs(1, 8 * MIB), 8 * MIB)
    await dm.stop_queueing(LEG)
    fd = os.open(device, os.O_RDONLY | os.O_DIRECT)
    try:
        with pytest.raises(OSError, match=rf"Errno ({errno.EINVAL}|{errno.EIO})\]"):
            os.preadv(fd, [memoryview(mmap.mmap(-1, 8192))[1:4097]], 0)
    finally:
        os.close(fd)
    ((_, condition),) = (await dm.leg_status(LEG)).paths
    assert (condition is PathCondition.ACTIVE) is is_safe
