"""Tells a second path to a disk from a copy of it, and protects disks in use from `--wipe`.

Dual-ported SAS disks and SAN LUNs appear once for each path. Serial numbers and WWIDs prove
nothing, because USB bridges and cloned virtual disks repeat them.
"""

import logging
from collections.abc import Sequence

from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import ClusterId, DiskId
from vastskyd.model.ondisk.disk_metadata_slots import Current, choose
from vastskyd.model.state.desired_state import DiskSpec
from vastskyd.ports.disks import BlockDevice, Disks
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

# A comparison makes udev announce the disk again, which starts further scans.
_RETRY_SCANS = 4

_Device = tuple[str, str, str]


def is_unchanged(block: BlockDevice, before: BlockDevice) -> bool:
    """Returns whether a path still leads to the same disk.

    Loop devices are reused for other files, cards are exchanged, and udev may swap the names of two
    disks.
    """
    return (block.file, block.sequence) == (before.file, before.sequence)


class DiskIdentity:
    """Compares the devices of this host. A result is valid until either device is replaced."""

    def __init__(self, disks: Disks, cluster: ClusterId) -> None:
        self._disks = disks
        self._cluster = cluster
        self._blocks: Sequence[BlockDevice] = ()
        self._is_same: dict[frozenset[_Device], bool] = {}
        self._scans_left: dict[frozenset[_Device], int] = {}

    def update(self, blocks: Sequence[BlockDevice]) -> None:
        """Takes the result of a scan."""
        self._blocks, present = blocks, _key(*blocks)
        self._is_same = {pair: same for pair, same in self._is_same.items() if pair <= present}
        self._scans_left = {pair: left - 1 for pair, left in self._scans_left.items() if left}

    async def compare(self, own: BlockDevice, other: BlockDevice) -> bool | None:
        """Returns whether two devices with the same metadata are one disk; None if unknown."""
        pair = _key(own, other)
        if pair not in self._is_same and pair not in self._scans_left:
            try:
                self._is_same[pair] = await self._disks.is_same_disk(own.path, other.path)
            except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
                what = f"compare {own.path} with {other.path}"
                log.warning("cannot %s: %s", what, as_vastsky_error(what, raised).message)
                self._scans_left[pair] = _RETRY_SCANS
        return self._is_same.get(pair)

    def other_paths(self, own: BlockDevice) -> list[str]:
        """Returns all names of the devices that have proved to be the same disk."""
        blocks = self._blocks if self._is_same else ()
        others = (each for each in blocks if self._is_same.get(_key(own, each)))
        return [name for each in others for name in (each.path, *each.aliases)]

    def lookalikes(self, block: BlockDevice) -> list[BlockDevice]:
        """Returns the devices that may be other paths, by their serial number and size."""
        return [
            each
            for each in self._blocks
            if block.serial and (each.serial, each.size_bytes) == (block.serial, block.size_bytes)
            if (each.drive or each.path) != (block.drive or block.path)
        ]

    async def disk_on(self, block: BlockDevice) -> DiskId | None:
        """Reads the id that the device has in this cluster, if any. `block.member` is also false
        if the scan could not read it."""
        found = choose((await self._disks.read_slots(block.path)).slots)
        if isinstance(found, Current) and found.description.cluster == self._cluster:
            return found.description.disk
        return None

    async def check_wipe(
        self, spec: DiskSpec, block: BlockDevice, present: dict[DiskId, BlockDevice]
    ) -> None:
        """Raises ConflictError if the device may be in use under another name, or on another host.
        `present` has the devices through which this host reaches the cluster's disks."""
        if disk := await self.disk_on(block):
            own = present.get(disk)
            is_separate = own and (own == block or await self.compare(own, block) is False)
            if not is_separate or spec.overwrites not in (None, disk):
                raise ConflictError(
                    f"{spec.path} may be another path to disk {disk} of this cluster",
                    hint=f"`vastskyctl disk show {disk}` shows where that is enrolled",
                )
        for part in (each for each in self._blocks if each.partition and each.drive == block.path):
            if disk := await self.disk_on(part):
                raise ConflictError(
                    f"a partition of {spec.path} is disk {disk} of this cluster",
                    hint="only if `vastskyctl disk list` no longer shows that disk, remove the"
                    f" partitions on its host: `wipefs --all {spec.path}`",
                )
        # A foreign disk has no block that may be written, so only its contents can be compared.
        for other in (each for each in self.lookalikes(block) if each.in_use):
            if await self._disks.read_slots(other.path) == await self._disks.read_slots(block.path):
                raise ConflictError(
                    f"{spec.path} seems to be another path to {other.path}, which is {other.found}",
                    hint=f"`lsblk -f {other.path}` shows what uses it; release it first",
                )


def _key(*blocks: BlockDevice) -> frozenset[_Device]:
    return frozenset((each.kernel_name, each.sequence, each.file) for each in blocks)
