"""Implements ports.Disks for a host without the storage role, which has no disks."""

from vastskyd.model.errors import NotFoundError
from vastskyd.model.ids import ExtentId
from vastskyd.model.protocol.host_inventory import ArrayMember
from vastskyd.model.protocol.peer_requests import ExtentRanges, StoredLog
from vastskyd.ports.disks import Activity, BlockDevice, SlotBytes


class NoDisks:
    async def list(self, *, reread: bool | tuple[str, ...] = False) -> tuple[BlockDevice, ...]:
        return ()

    async def activity(self) -> dict[str, Activity]:
        return {}

    async def drive_activity(self, kernel_name: str) -> Activity:
        raise _none(kernel_name)

    async def read_slots(self, path: str) -> SlotBytes:
        raise _none(path)

    async def read_member(self, path: str, offset_bytes: int) -> ArrayMember | None:
        raise _none(path)

    async def is_partial_leg(self, path: str, offset_bytes: int) -> bool:
        raise _none(path)

    async def try_read(self, path: str, offset_bytes: int, length_bytes: int) -> bytes | None:
        raise _none(path)

    async def read_log(self, path: str, offset_bytes: int) -> StoredLog:
        raise _none(path)

    async def rewrite(
        self, path: str, extent: ExtentId, start: int, content: bytes
    ) -> ExtentRanges:
        raise _none(path)

    async def resume_extent(self, path: str, extent: ExtentId) -> None:
        raise _none(path)

    async def write_slot(self, path: str, slot: int, content: bytes) -> None:
        raise _none(path)

    async def remnants(self, path: str) -> str:
        raise _none(path)

    async def erase_signatures(self, path: str) -> None:
        raise _none(path)

    async def wipe(self, path: str, offset_bytes: int, length_bytes: int) -> None:
        raise _none(path)

    async def zero_idle(self, path: str, offset_bytes: int, length_bytes: int) -> None:
        raise _none(path)

    async def end_zeroing(self, path: str) -> None:
        raise _none(path)

    async def wait_for_wipes(self, path: str, offset_bytes: int, length_bytes: int) -> None:
        raise _none(path)

    async def turn_off_write_cache(self, path: str) -> None:
        raise _none(path)

    async def restore_write_cache(self, path: str) -> None:
        raise _none(path)

    async def is_same_disk(self, path: str, other: str) -> bool:
        raise _none(path)

    async def time_flush(self, path: str) -> tuple[float, float]:
        raise _none(path)

    async def flush_extent(self, device: str) -> str:
        raise _none(device)


def _none(path: str) -> NotFoundError:
    return NotFoundError(f"this host does not have the storage role, and does not use {path}")
