"""Manages the dm-crypt devices of encrypted volumes. Implements ports.Crypt.

vastskyd loads the tables itself, because `cryptsetup open` would choose the device's UUID and udev
flags. A table contains the volume key, so it must not be logged.
"""

import asyncio
import errno
from functools import partial

from vastskyd.kernel import direct_io, luks, sysfs
from vastskyd.kernel.devicemapper import active_table, alignment, ioctl, links, tables
from vastskyd.kernel.devicemapper.device_mapper import LinuxDeviceMapper
from vastskyd.kernel.devicemapper.ioctl import Command, Flag, Target
from vastskyd.kernel.key_files import KeyFiles
from vastskyd.kernel.luks import VolumeKey
from vastskyd.model.cluster.keys import HEADER_BYTES
from vastskyd.model.errors import DeniedError
from vastskyd.model.units import MIB, SECTOR_BYTES
from vastskyd.ports.crypt import CryptTable

_SECTOR_SIZE = "sector_size:"


class LinuxCrypt:
    """Without `keys`, this host has none and can store none."""

    def __init__(self, dm: LinuxDeviceMapper, keys: KeyFiles | None) -> None:
        self._dm = dm
        self._keys = keys

    def key_ids(self) -> tuple[str, ...]:
        return () if self._keys is None else self._keys.ids()

    async def store_key(self, key: str) -> None:
        luks.check_installed()
        await self._key_files().store(key)

    async def format(self, device: str, key_id: str, sector_bytes: int) -> None:
        key = await self._key_files().key(key_id)
        header = await luks.new_header(key, sector_bytes)
        # Noise at the start could look like a signature to blkid, and like data to an import.
        # check_blank in served/steps/file_system.bash depends on the length.
        zeros = await asyncio.to_thread(luks.encrypted_zeros, await luks.unlock(header, key), MIB)
        act = partial(luks.write_header, device, header, zeros)
        await self._dm.change(device, "write the LUKS header of", act)

    async def ensure(self, name: str, uuid: str, table: CryptTable) -> None:
        volume_key = await self._dm.ask(f"table of {name}", partial(_active_key, name, uuid))
        if volume_key is None:
            key = await self._key_files().key(table.key_id)
            read = partial(direct_io.read, table.below, 0, HEADER_BYTES)
            header = await self._dm.change(table.below, "read the LUKS header of", read)
            volume_key = await luks.unlock(header, key)
        act = partial(_ensure, name, uuid, table, volume_key, filters=self._dm.uses_filters)
        await links.wait(name, await self._dm.change(name, "set up", act), uuid)

    def _key_files(self) -> KeyFiles:
        if self._keys is None:
            hint = "check that this host has joined a cluster: `vastskyctl status --local`"
            raise DeniedError("vastskyd has not opened this host's key directory", hint=hint)
        return self._keys


def crypt_table(number: str, table: CryptTable, key: VolumeKey) -> tuple[Target, ...]:
    """Returns the table over the device "major:minor", with the options in the order of
    crypt_status in drivers/md/dm-crypt.c."""
    options = ["allow_discards"] if table.discards else []
    options += [f"{_SECTOR_SIZE}{key.sector_bytes}"] if key.sector_bytes != SECTOR_BYTES else []
    words = [luks.CIPHER, key.digits, "0", number, str(tables.sectors(HEADER_BYTES))]
    words += [str(len(options)), *options] if options else []
    return (Target(0, tables.sectors(table.size_bytes), "crypt", " ".join(words)),)


def read_key(table: tuple[Target, ...]) -> VolumeKey | None:
    """Returns the key in a table of `crypt_table`, or None for other targets."""
    if len(table) != 1 or table[0].kind != "crypt":
        return None
    words = table[0].parameters.split()
    sizes = (word.removeprefix(_SECTOR_SIZE) for word in words if word.startswith(_SECTOR_SIZE))
    return VolumeKey(words[1], int(next(sizes, SECTOR_BYTES)))


def _active_key(name: str, uuid: str) -> VolumeKey | None:
    try:
        return read_key(active_table.read_own(name, uuid))
    except OSError as error:
        if error.errno != errno.ENXIO:
            raise
        return None


def _ensure(name: str, uuid: str, table: CryptTable, key: VolumeKey, *, filters: bool) -> str:
    below = table.below
    if filters and alignment.needs_filter(sysfs.kernel_name(below)):
        below = alignment.ensure_entry(below)  # dm-crypt reads into the program's buffer
    wanted = crypt_table(sysfs.device_number(below), table, key)
    answer, udev = active_table.created(name, uuid), ioctl.udev_flags(uuid)
    have = active_table.read(name) if answer.flags & Flag.ACTIVE_PRESENT else ()
    if not tables.same(wanted, have) or active_table.drops_flushes(answer.minor, below):
        mode = Flag.NONE if table.writable else Flag.READONLY
        try:
            active_table.swap(name, wanted, udev, mode | Flag.SECURE_DATA)
        except OSError:
            if not have:  # as without the module dm-crypt; the device would count as attached
                ioctl.call(Command.DEV_REMOVE, name, udev=ioctl.INTERNAL)
            raise
    elif answer.flags & Flag.SUSPEND:
        ioctl.call(Command.DEV_SUSPEND, name, udev=udev)
    return f"/dev/dm-{answer.minor}"
