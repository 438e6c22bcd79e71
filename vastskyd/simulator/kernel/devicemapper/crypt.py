"""Simulates the port for encrypted volumes, with the steps of kernel/devicemapper/crypt.py.

A LUKS header is one grain. Its number holds a signature, a part of the key's id and the volume key.
"""

from vastskyd.model.cluster.keys import HEADER_BYTES, id_of_key
from vastskyd.model.errors import DamagedError, DeniedError, DeviceError
from vastskyd.model.units import align_up
from vastskyd.ports.crypt import CryptTable
from vastskyd.simulator.faults import Door
from vastskyd.simulator.kernel.blocks import CALL_TIMEOUT_S, Bio, Block, KernelState, Op, grains
from vastskyd.simulator.kernel.devicemapper.cipher import KEY_BITS, encrypted
from vastskyd.simulator.kernel.devicemapper.dm import FakeDm
from vastskyd.simulator.kernel.devicemapper.tables import CipherTable

_SIGNATURE = 1 << 22
_DATA = grains(HEADER_BYTES)


def header(key_id: str, volume_key: int) -> int:
    return (_SIGNATURE << KEY_BITS | int(key_id, 16) % (1 << KEY_BITS)) << KEY_BITS | volume_key


def is_header(content: object) -> bool:
    return isinstance(content, int) and content >> 2 * KEY_BITS == _SIGNATURE


class FakeCrypt(FakeDm):
    """`keys` are the ids of the host's keys, which outlast a reboot."""

    def __init__(self, kernel: KernelState, door: Door, keys: set[str]) -> None:
        super().__init__(kernel, door)
        self._keys = keys

    def key_ids(self) -> tuple[str, ...]:
        return tuple(sorted(self._keys))

    async def store_key(self, key: str) -> None:
        async with self._door.step("crypt.store_key"):
            self._keys.add(id_of_key(key))

    async def format(self, device: str, key_id: str, sector_bytes: int) -> None:
        async with self._door.step("crypt.format"):
            self._check_key(key_id)
            write = self._write_header(self._kernel.find(device), key_id)
            what = f"write the LUKS header of {device}"
            await self._kernel.call(what, write, CALL_TIMEOUT_S, exclusive_key=f"dm:{device}")

    async def _write_header(self, block: Block, key_id: str) -> None:
        block.open(label := "opened by vastskyd-kernel (pid 4713)")
        try:
            async with self._kernel.locks[block]:
                found = await block.submit(Bio(Op.READ, 0))
                if not is_header(found):
                    volume_key = self._kernel.rng.randrange(1, 1 << KEY_BITS)
                    found = header(key_id, volume_key)
                    await block.submit(encrypted(volume_key, Bio(Op.WRITE, _DATA, 0)))
                    await block.submit(Bio(Op.FLUSH, 0))
                await block.submit(Bio(Op.WRITE, 0, found))
                await block.submit(Bio(Op.FLUSH, 0))
        finally:
            block.close(label)

    async def ensure(self, name: str, uuid: str, table: CryptTable) -> None:
        async with self._door.step("crypt.ensure"):
            block, below = self._own(name, uuid), self._kernel.find(table.below)
            if block is not None and isinstance(block.table, CipherTable):
                volume_key = block.table.key
            else:
                volume_key = await self._unlock(below, table.key_id)
                await self._door.point("crypt.ensure.table")
            if HEADER_BYTES + table.size_bytes > below.size_bytes:
                raise DeviceError(f"{name}: {table.below} is too small for its table")
            ranges = ((below, _DATA, grains(align_up(table.size_bytes))),)
            wanted = CipherTable(ranges, volume_key, table.discards)
            if block is None:
                self._ensure(name, uuid, wanted, table.size_bytes)
            elif (
                (block.table, block.size_bytes) != (wanted, table.size_bytes)
                or block.suspended
                or block.drops_flushes()
            ):
                what, swap = f"set up {name}", self._swap(block, wanted, table.size_bytes)
                await self._kernel.call(what, swap, CALL_TIMEOUT_S, exclusive_key=f"dm:{name}")
        await self._linked(name)

    async def _unlock(self, below: Block, key_id: str) -> int:
        self._check_key(key_id)
        what, lane = f"read the LUKS header of {below.path}", f"dm:{below.path}"
        found = await self._kernel.call(
            what, below.submit(Bio(Op.READ, 0)), CALL_TIMEOUT_S, exclusive_key=lane
        )
        if not (isinstance(found, int) and is_header(found)):
            raise DamagedError("its LUKS header is missing or damaged")
        volume_key = found % (1 << KEY_BITS)
        if found != header(key_id, volume_key):
            raise DeniedError("the key does not open its LUKS header")
        return volume_key

    def _check_key(self, key_id: str) -> None:
        if key_id not in self._keys:
            raise DeniedError(f"key {key_id} is not loaded")
