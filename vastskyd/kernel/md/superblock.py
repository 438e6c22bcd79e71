"""Reads md's version 1.2 superblock, and builds one for a new leg or a parity array.

See struct mdp_superblock_1 in include/uapi/linux/raid/md_p.h. It is little-endian and begins 4 KiB
after the start of the device.
"""

import struct

import msgspec

from vastskyd.model.cluster.parity import CHUNK_BYTES
from vastskyd.model.units import SECTOR_BYTES
from vastskyd.ports.md import ParityGeometry, Superblock

OFFSET_BYTES = 4096
READ_BYTES = 4096

_MAGIC = 0xA92B4EFC
_MAJOR = 1
_HEAD = struct.Struct("<III")
_SET_UUID = slice(16, 32)
_EVENTS = struct.Struct("<Q")
_EVENTS_AT = 200
_DEV_NUMBER = struct.Struct("<I")
_DEV_NUMBER_AT = 160
_MAX_DEV = struct.Struct("<I")
_MAX_DEV_AT = 220
# The size and the offset of the array's data on the leg, in sectors.
_SIZE = struct.Struct("<Q")
_SIZE_AT = 80
_DATA_OFFSET_AT = 128
# The bad block log's sector shift, size in sectors, and offset from the superblock.
_LOG = struct.Struct("<BHi")
_LOG_AT = 185
_FEATURES_AT = 8
_BITMAP_OFFSET = struct.Struct("<i")  # in sectors, from the superblock
_BITMAP_OFFSET_AT = 96
_DATA_SIZE_AT = 136
_CORRECTED_SECTORS = slice(164, 168)
_DEVICE_UUID = slice(168, 184)
# The per-device flags and bad block log, which a new leg must not inherit.
_OF_THE_LEG = slice(184, 192)
_FLAGS_AT = 184
_WRITE_MOSTLY = 1
_CHECKSUM = struct.Struct("<I")
_CHECKSUM_AT = 216
_LOGICAL_BLOCK_SIZE = slice(224, 228)
_ROLES_AT = 256
_ROLE = struct.Struct("<H")
# UUID, name, creation time, level, layout, sectors of each leg, sectors of a chunk, slots.
_ARRAY = struct.Struct("<16s32sQiIQII")
_ARRAY_AT = 16
# Offset and size of the data, offset of the superblock, and the rebuild's position or the journal's
# tail, all in sectors.
_PLACEMENT = struct.Struct("<QQQQ")
_RESYNC_AT = 208
_NO_RESYNC = 2**64 - 1

# Roles from this value up are not slots: journal, faulty, spare.
_ROLE_SPECIAL = 0xFFFD

JOURNAL = 0xFFFD
_SPARE = 0xFFFF

_LEFT_SYMMETRIC = 2  # the default layout of mdadm
_PARITY_LEGS = {5: 1, 6: 2}

_FEATURE_BITMAP = 1
_FEATURE_RECOVERY_OFFSET = 2  # the leg is partly rebuilt
_FEATURE_BAD_BLOCKS = 8  # the log has entries
_FEATURE_JOURNAL = 512


class BadBlockLog(msgspec.Struct, frozen=True):
    """A bad block log that has entries. `offset_bytes` counts from the superblock."""

    offset_bytes: int
    length_bytes: int
    shift: int


class Details(msgspec.Struct, frozen=True):
    """A leg's superblock.

    `number` is the leg's device number, `places` holds the numbers of the array's working members,
    and `data` the sectors of the leg that the array uses.
    """

    number: int
    events: int
    places: frozenset[int]
    data: range
    log: BadBlockLog | None


class ArrayState(msgspec.Struct, frozen=True):
    """The part of a superblock that is equal on all current members.

    `roles` has the slot or special role of each device number. `resync_from` is the sector of each
    leg from which the parity may be wrong.
    """

    events: int
    roles: tuple[int, ...]
    resync_from: int | None

    @property
    def placed(self) -> frozenset[int]:
        """The numbers of the legs that have a slot."""
        return frozenset(number for number, role in enumerate(self.roles) if role < _ROLE_SPECIAL)

    @property
    def journal(self) -> int | None:
        """The journal's number, None if it has failed."""
        return self.roles.index(JOURNAL) if JOURNAL in self.roles else None


class ParityMember(msgspec.Struct, frozen=True):
    """The superblock of a parity array's leg or journal. `is_complete`: the leg has a slot and is
    not being rebuilt."""

    number: int
    is_complete: bool
    slots: int
    data_legs: int
    state: ArrayState


def parse(block: bytes) -> Superblock | None:
    """Returns the superblock's content, None if there is none. md checks the checksum."""
    found = details(block)
    if found is None:
        return None
    _, _, features = _HEAD.unpack_from(block)
    is_partial = features & _FEATURE_JOURNAL and features & _FEATURE_RECOVERY_OFFSET
    return Superblock(
        array_uuid=block[_SET_UUID].hex(),
        events=found.events,
        in_array=found.number in found.places and not is_partial,
    )


def is_partial(block: bytes) -> bool:
    """Returns whether the superblock is that of a spare, or of a leg that is being rebuilt."""
    found = details(block)
    if found is None:
        return False
    _, _, features = _HEAD.unpack_from(block)
    return bool(features & _FEATURE_RECOVERY_OFFSET) or found.number not in found.places


def details(block: bytes) -> Details | None:
    if len(block) < _ROLES_AT:
        return None
    magic, major, features = _HEAD.unpack_from(block)
    if magic != _MAGIC or major != _MAJOR:
        return None
    (first,) = _SIZE.unpack_from(block, _DATA_OFFSET_AT)
    (length,) = _SIZE.unpack_from(block, _SIZE_AT)
    log = None
    if features & _FEATURE_BAD_BLOCKS:
        shift, sectors, offset = _LOG.unpack_from(block, _LOG_AT)
        log = BadBlockLog(offset * SECTOR_BYTES, sectors * SECTOR_BYTES, shift)
    return Details(
        number=_DEV_NUMBER.unpack_from(block, _DEV_NUMBER_AT)[0],
        events=_EVENTS.unpack_from(block, _EVENTS_AT)[0],
        places=state(block).placed,
        data=range(first, first + length),
        log=log,
    )


def parity_member(block: bytes, uuid: str) -> ParityMember | None:
    """Returns the content of an intact superblock of this parity array, None for anything else."""
    found, whole = details(block), parse(block)
    if found is None or whole is None or whole.array_uuid != uuid:
        return None
    _, _, _, level, _, _, _, slots = _ARRAY.unpack_from(block, _ARRAY_AT)
    if level not in _PARITY_LEGS or not is_intact(block):
        return None
    return ParityMember(
        found.number, whole.in_array, slots, slots - _PARITY_LEGS[level], state(block)
    )


def plain_slot(block: bytes, uuid: str) -> int | None:
    """Returns the slot of a complete leg of this raid1 array, which has a bitmap.

    Returns None for any other feature: a rebuild, a replacement, a reshape, logged bad blocks, or
    one that is unknown here. Of the leg's flags, only write-mostly is accepted.
    """
    found = details(block)
    if found is None or block[_SET_UUID].hex() != uuid or not is_intact(block):
        return None
    _, _, _, level, _, _, _, slots = _ARRAY.unpack_from(block, _ARRAY_AT)
    if level != 1 or _HEAD.unpack_from(block)[2] != _FEATURE_BITMAP:
        return None
    if block[_FLAGS_AT] & ~_WRITE_MOSTLY or found.number not in found.places:
        return None
    slot = state(block).roles[found.number]
    return slot if slot < slots else None


def array_part(block: bytes) -> bytes:
    """Returns the array's identity, features and geometry, which are equal on all its legs."""
    return block[:_DATA_OFFSET_AT]


def is_intact(block: bytes) -> bool:
    return _CHECKSUM.unpack_from(block, _CHECKSUM_AT) == (checksum(block),)


def state(block: bytes) -> ArrayState:
    (count,) = _MAX_DEV.unpack_from(block, _MAX_DEV_AT)
    count = min(count, (len(block) - _ROLES_AT) // _ROLE.size)
    (resync_from,) = _SIZE.unpack_from(block, _RESYNC_AT)
    return ArrayState(
        events=_EVENTS.unpack_from(block, _EVENTS_AT)[0],
        roles=struct.unpack_from(f"<{count}H", block, _ROLES_AT),
        resync_from=None if resync_from == _NO_RESYNC else resync_from,
    )


def slot_count(block: bytes) -> int:
    return int(_ARRAY.unpack_from(block, _ARRAY_AT)[-1])


def device_number(block: bytes) -> int:
    """Returns the leg's device number, which is its index in `ArrayState.roles`."""
    return int(_DEV_NUMBER.unpack_from(block, _DEV_NUMBER_AT)[0])


def has_journal(block: bytes) -> bool:
    return bool(_HEAD.unpack_from(block)[2] & _FEATURE_JOURNAL)


def has_bitmap(block: bytes) -> bool:
    return bool(_HEAD.unpack_from(block)[2] & _FEATURE_BITMAP)


def bitmap_offset_bytes(block: bytes) -> int:
    """Returns the distance from the superblock to the bitmap."""
    return int(_BITMAP_OFFSET.unpack_from(block, _BITMAP_OFFSET_AT)[0]) * SECTOR_BYTES


def of_new_leg(of_another: bytes, number: int, data_sectors: int, device_uuid: bytes) -> bytes:
    """Returns a superblock for a leg that has no data of the array yet, without a bad block log."""
    block = bytearray(of_another)
    _MAX_DEV.pack_into(
        block, _MAX_DEV_AT, max(number + 1, _MAX_DEV.unpack_from(block, _MAX_DEV_AT)[0])
    )
    _ROLE.pack_into(block, _ROLES_AT + _ROLE.size * number, _SPARE)
    features = _FEATURE_JOURNAL if has_journal(of_another) else _FEATURE_BITMAP
    _MAX_DEV.pack_into(block, _FEATURES_AT, features)
    _SIZE.pack_into(block, _DATA_SIZE_AT, data_sectors)
    _DEV_NUMBER.pack_into(block, _DEV_NUMBER_AT, number)
    _EVENTS.pack_into(block, _EVENTS_AT, 0)
    block[_DEVICE_UUID] = device_uuid
    block[_OF_THE_LEG] = bytes(8)
    return _sealed(block)


def device_uuid(block: bytes) -> bytes:
    return block[_DEVICE_UUID]


def log_place(block: bytes) -> int:
    """Returns the offset of the bad block log in the leg, or 0 if it has none."""
    sectors: int = _LOG.unpack_from(block, _LOG_AT)[2]
    return sectors and OFFSET_BYTES + sectors * SECTOR_BYTES


def with_log(old: bytes, place_bytes: int, size: int = READ_BYTES, *, has_entries: bool) -> bytes:
    """Also resets the count of corrected read errors, which a new leg would inherit."""
    block = bytearray(old)
    block[_CORRECTED_SECTORS] = bytes(4)
    sectors = (place_bytes - OFFSET_BYTES) // SECTOR_BYTES
    _LOG.pack_into(block, _LOG_AT, 0, size // SECTOR_BYTES, sectors)
    features = _HEAD.unpack_from(old)[2] & ~_FEATURE_BAD_BLOCKS
    _MAX_DEV.pack_into(block, _FEATURES_AT, features | _FEATURE_BAD_BLOCKS * has_entries)
    return _sealed(block)


def of_parity_array(uuid: str, name: str, geometry: ParityGeometry, now_s: int) -> bytes:
    """Returns the part of a new parity array's superblock that never changes."""
    block = bytearray(READ_BYTES)
    _HEAD.pack_into(block, 0, _MAGIC, _MAJOR, _FEATURE_JOURNAL)
    identity = bytes.fromhex(uuid), f"any:{name}".encode(), now_s
    sectors = geometry.leg_bytes // SECTOR_BYTES, CHUNK_BYTES // SECTOR_BYTES
    shape = geometry.level, _LEFT_SYMMETRIC, *sectors, geometry.slots
    _ARRAY.pack_into(block, _ARRAY_AT, *identity, *shape)
    return bytes(block)


def of_parity_member(shared: bytes, number: int, data: range, device_uuid: bytes) -> bytes:
    """Returns the superblock of a new leg or journal, which uses the sectors `data`. `shared` has
    no bad block log."""
    block = bytearray(shared)
    placement = data.start, len(data), OFFSET_BYTES // SECTOR_BYTES, 0
    _PLACEMENT.pack_into(block, _DATA_OFFSET_AT, *placement)
    block[_DEVICE_UUID] = device_uuid
    return with_number(bytes(block), number)


def journal_place(block: bytes) -> tuple[range, int]:
    """Returns the sectors of a journal's ring, and its tail's offset in them."""
    first, count, _, tail = _PLACEMENT.unpack_from(block, _DATA_OFFSET_AT)
    return range(first, first + count), tail


def with_journal_tail(old: bytes, tail: int) -> bytes:
    block = bytearray(old)
    others = _PLACEMENT.unpack_from(old, _DATA_OFFSET_AT)[:-1]
    _PLACEMENT.pack_into(block, _DATA_OFFSET_AT, *others, tail)
    return _sealed(block)


def with_number(old: bytes, number: int) -> bytes:
    block = bytearray(old)
    _DEV_NUMBER.pack_into(block, _DEV_NUMBER_AT, number)
    return _sealed(block)


def with_uuid(old: bytes, uuid: str) -> bytes:
    block = bytearray(old)
    block[_SET_UUID] = bytes.fromhex(uuid)
    return _sealed(block)


def with_state(old: bytes, state: ArrayState) -> bytes:
    block = bytearray(old)
    _EVENTS.pack_into(block, _EVENTS_AT, state.events)
    _SIZE.pack_into(
        block, _RESYNC_AT, _NO_RESYNC if state.resync_from is None else state.resync_from
    )
    _MAX_DEV.pack_into(block, _MAX_DEV_AT, len(state.roles))
    struct.pack_into(f"<{len(state.roles)}H", block, _ROLES_AT, *state.roles)
    return _sealed(block)


def without_block_size(old: bytes) -> bytes:
    """Clears the logical block size of an intact superblock. Returns anything else unchanged."""
    if details(old) is None or not is_intact(old):
        return old
    block = bytearray(old)
    block[_LOGICAL_BLOCK_SIZE] = bytes(4)
    return _sealed(block)


def with_role(roles: tuple[int, ...], number: int, role: int) -> tuple[int, ...]:
    """Returns the roles with one changed. Numbers that are added for it are spares."""
    padded = roles + (_SPARE,) * (number - len(roles))
    return (*padded[:number], role, *padded[number + 1 :])


def _sealed(block: bytearray) -> bytes:
    _CHECKSUM.pack_into(block, _CHECKSUM_AT, checksum(bytes(block)))
    return bytes(block)


def checksum(block: bytes) -> int:
    """Returns the checksum as calc_sb_1_csum in drivers/md/md.c computes it."""
    (count,) = _MAX_DEV.unpack_from(block, _MAX_DEV_AT)
    summed = bytearray(block[: _ROLES_AT + _ROLE.size * count])
    _CHECKSUM.pack_into(summed, _CHECKSUM_AT, 0)
    summed += bytes(-len(summed) % 4)
    total: int = sum(word for (word,) in _CHECKSUM.iter_unpack(summed))
    return (total & 0xFFFFFFFF) + (total >> 32) & 0xFFFFFFFF
