"""Plans the dm-crypt devices of an encrypted volume and of its snapshots.

Each gets the public name, and is stacked on a hidden *cipher* device, which is what an unencrypted
volume would expose. The LUKS2 header is at the start of the cipher device. A shared volume has a
dm-crypt device on each user's link instead (uses.py), so that only ciphertext leaves a host.
"""

from vastskyd.head.planning.actions import DeviceAction, EndWriters, RenameVolume, UnmapVolume
from vastskyd.head.planning.observed import ObservedDevices, ObservedVolume
from vastskyd.model.cluster.keys import HEADER_BYTES
from vastskyd.model.device_names import VolumeDeviceName, volume_dm_name
from vastskyd.model.state.crypt_state import CryptSpec
from vastskyd.model.state.desired_state import VolumeSpec
from vastskyd.ports.crypt import CryptTable
from vastskyd.ports.host import Kernel


class FormatVolume(DeviceAction, frozen=True):
    """Writes the LUKS header, unless the device has one."""

    device: str
    crypt: CryptSpec

    async def run(self, kernel: Kernel) -> None:
        await kernel.crypt.format(self.device, self.crypt.key_id, self.crypt.sector_bytes)


class MapCrypt(DeviceAction, frozen=True):
    """Creates a dm-crypt device, or changes its table online."""

    dm_name: str
    uuid: str
    table: CryptTable

    async def run(self, kernel: Kernel) -> None:
        await kernel.crypt.ensure(self.dm_name, self.uuid, self.table)


class UnmapCipher(DeviceAction, frozen=True):
    """Removes the device that was below a dm-crypt device."""

    dm_name: str

    async def run(self, kernel: Kernel) -> None:
        await kernel.dm.remove(self.dm_name)


def plan_unencrypted_device(spec: VolumeSpec, observed: ObservedDevices) -> list[DeviceAction]:
    """Plans the removal of an encrypted volume's device without dm-crypt. A restore leaves one if
    the manager's database is rebuilt meanwhile."""
    top = observed.volumes.get(spec.id)
    if spec.crypt is None or top is None or top.is_base:
        return []
    if None in observed.ciphers.get(spec.id, {}):
        return []
    return [EndWriters(top.dm_name), UnmapVolume(top.dm_name, force=True)]


def plan_volume_crypt(
    spec: VolumeSpec, observed: ObservedDevices, *, reload: bool = False
) -> list[DeviceAction]:
    """Plans the device of an encrypted volume, once its cipher device exists."""
    below = observed.ciphers.get(spec.id, {}).get(None)
    if spec.crypt is None or below is None or not spec.exposed:
        return []
    is_thin = spec.pool is not None and spec.pool.mapped
    table = crypt_table(spec.crypt, below, discards=is_thin)
    top = observed.volumes.get(spec.id)
    uuid = VolumeDeviceName(spec.id, spec.epoch, (top or spec).for_guest).dm_uuid()
    wanted = MapCrypt(volume_dm_name(spec.name), uuid, table)
    return plan_crypt(spec.crypt, wanted, top, reload=reload)


def crypt_table(
    crypt: CryptSpec, below: ObservedVolume, *, writable: bool = True, discards: bool = False
) -> CryptTable:
    size_bytes = below.size_bytes - HEADER_BYTES
    return CryptTable(below.device, size_bytes, crypt.key_id, writable, discards)


def plan_crypt(
    crypt: CryptSpec, wanted: MapCrypt, seen: ObservedVolume | None, *, reload: bool = False
) -> list[DeviceAction]:
    """Returns the actions that turn the device `seen` into the `wanted` one, on any device that
    starts with the header. `reload`: its table differs in a way that `seen` does not show."""
    if seen is None or not seen.size_bytes:  # without a size, its creation was interrupted
        return [FormatVolume(wanted.table.below, crypt), wanted] if crypt.format else [wanted]
    if seen.broken_off:
        return []
    if seen.dm_name != wanted.dm_name:
        return [RenameVolume(seen.dm_name, wanted.dm_name)]
    is_current = seen.usable and not seen.suspended and seen.size_bytes == wanted.table.size_bytes
    return [] if is_current and not reload else [wanted]
