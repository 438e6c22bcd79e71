"""Names, data and checks for device-mapper mirrors."""

import asyncio

from vastskyd.model.device_names import LegName
from vastskyd.model.ids import ExtentId, VolumeId

VOLUME = VolumeId("0123456789abcdef01234567")
BLOCK = bytes(range(256)) * 16
OTHER = BLOCK[::-1]
HELD_S = 1.5


def leg_name(number: int) -> LegName:
    return LegName(VOLUME, 0, ExtentId(f"00000000000000e{number}"), 1)


async def held(io: "asyncio.Future[None]") -> bool:
    done, _ = await asyncio.wait([io], timeout=HELD_S)
    return not done
