"""Encodes and decodes device-mapper's ioctl messages, and sends them.

See include/uapi/linux/dm-ioctl.h. `call` may sleep in the kernel, so run it through
kernel/call_client.py.
"""

import errno
import os
import re
import struct
from collections.abc import Iterable, Iterator
from enum import IntEnum, IntFlag
from functools import cache

import msgspec

from vastskyd.kernel.ioctl import ioctl
from vastskyd.model.device_names import (
    GUEST_SUFFIX,
    UUID_PREFIX,
    SnapshotDeviceName,
    UseName,
    VolumeDeviceName,
)

CONTROL = "/dev/mapper/control"

_VERSION = (4, 0, 0)
_HEADER = struct.Struct("=3I I I I i I I I Q 128s 129s 7s")
_TARGET = struct.Struct("=Q Q i I 16s")
_MESSAGE = struct.Struct("=Q")
_LISTED = struct.Struct("=Q I")
# After a listed device's name: its event number, a word of flags, and its UUID.
_EVENTS = re.compile(rf"(?s)({UUID_PREFIX}(?<=(.{{4}}).{{4}}{UUID_PREFIX})[^\0]*)")
_NAME_BYTES = 128
_ANSWER_BYTES = 16 * 1024
# The table of a thin clone's extent has up to 65,538 targets of about 64 bytes.
_ANSWER_MAX_BYTES = 16 * 1024 * 1024
# A device takes some 130 bytes, and a host may have 8,000 extents.
_LIST_MAX_BYTES = 16 * 1024 * 1024


class Command(IntEnum):
    LIST_DEVICES = 2
    DEV_CREATE = 3
    DEV_REMOVE = 4
    DEV_RENAME = 5
    DEV_SUSPEND = 6  # without Flag.SUSPEND: resume
    DEV_STATUS = 7
    TABLE_LOAD = 9
    TABLE_CLEAR = 10
    TABLE_STATUS = 12
    TARGET_MESSAGE = 14
    DEV_ARM_POLL = 16


class Flag(IntFlag):
    NONE = 0
    READONLY = 1 << 0
    SUSPEND = 1 << 1
    STATUS_TABLE = 1 << 4
    ACTIVE_PRESENT = 1 << 5
    BUFFER_FULL = 1 << 8
    SKIP_LOCKFS = 1 << 10
    NOFLUSH = 1 << 11
    UUID = 1 << 14  # a list of devices includes their UUIDs
    SECURE_DATA = 1 << 15  # the kernel wipes its copy of the message


class UdevFlag(IntFlag):
    """Tells udev's device-mapper rules how to treat a device, in the upper half of the cookie.

    A cookie whose lower half is zero names no semaphore. `dmsetup udevcomplete`, which
    95-dm-notify.rules runs, then succeeds at once (lvm2, tools/dmsetup.c, _udevcomplete).
    """

    DISABLE_SUBSYSTEM_RULES = 0x02
    DISABLE_DISK_RULES = 0x04
    DISABLE_OTHER_RULES = 0x08
    DISABLE_LIBRARY_FALLBACK = 0x20
    PRIMARY_SOURCE = 0x40


PUBLIC = UdevFlag.PRIMARY_SOURCE
INTERNAL = (
    UdevFlag.PRIMARY_SOURCE
    | UdevFlag.DISABLE_SUBSYSTEM_RULES
    | UdevFlag.DISABLE_DISK_RULES
    | UdevFlag.DISABLE_OTHER_RULES
    | UdevFlag.DISABLE_LIBRARY_FALLBACK
)
# udev must not look for file systems on a snapshot: the volume's own has the same UUID. Nor on
# the disk of a guest, whose LVM volumes and arrays it would activate.
UNPROBED = UdevFlag.PRIMARY_SOURCE | UdevFlag.DISABLE_DISK_RULES


class Target(msgspec.Struct, frozen=True):
    """A line of a table or of a status."""

    start_sectors: int
    length_sectors: int
    kind: str
    parameters: str


class Answer(msgspec.Struct, frozen=True):
    flags: Flag
    open_count: int
    event_number: int
    minor: int
    uuid: str
    targets: tuple[Target, ...]
    name: str = ""


def udev_flags(uuid: str) -> UdevFlag:
    if (VolumeDeviceName.parse(uuid) or UseName.parse(uuid)) is not None:
        return UNPROBED if uuid.endswith(GUEST_SUFFIX) else PUBLIC
    return INTERNAL if SnapshotDeviceName.parse(uuid) is None else UNPROBED


def cookie(flags: UdevFlag) -> int:
    return int(flags) << 16


def request_number(command: Command) -> int:
    """Returns _IOWR(0xfd, command, struct dm_ioctl)."""
    return (3 << 30) | (_HEADER.size << 16) | (0xFD << 8) | int(command)


def encode(
    name: str,
    *,
    uuid: str = "",
    flags: Flag = Flag.NONE,
    event_number: int = 0,
    target_count: int = 0,
    content: bytes = b"",
    buffer_bytes: int = _ANSWER_BYTES,
) -> bytearray:
    """Returns struct dm_ioctl, followed by the content and by space for the reply."""
    total = max(_HEADER.size + len(content), buffer_bytes)
    header = _HEADER.pack(
        *_VERSION,
        total,
        _HEADER.size,
        target_count,
        0,
        int(flags),
        event_number,
        0,
        0,
        name.encode(),
        uuid.encode(),
        b"",
    )
    message = bytearray(total)
    message[: len(header)] = header
    message[len(header) : len(header) + len(content)] = content
    return message


def encode_table(targets: tuple[Target, ...]) -> bytes:
    """Returns the targets for TABLE_LOAD. `next` counts from the start of the current target."""
    encoded = bytearray()
    for target in targets:
        parameters = target.parameters.encode() + b"\0"
        parameters += bytes(-(_TARGET.size + len(parameters)) % 8)
        encoded += _TARGET.pack(
            target.start_sectors,
            target.length_sectors,
            0,
            _TARGET.size + len(parameters),
            target.kind.encode(),
        )
        encoded += parameters
    return bytes(encoded)


def encode_target_message(text: str) -> bytes:
    return _MESSAGE.pack(0) + text.encode() + b"\0"


def decode(message: bytes) -> Answer:
    fields = _HEADER.unpack_from(message)
    data_start, target_count, open_count, flags, event_number = (
        fields[4], fields[5], fields[6], fields[7], fields[8],
    )  # fmt: skip
    return Answer(
        flags=Flag(flags),
        open_count=open_count,
        event_number=event_number,
        minor=_minor(fields[10]),
        uuid=_text(fields[12]),
        targets=_decode_targets(message[data_start:], target_count),
        name=_text(fields[11]),
    )


def _decode_targets(content: bytes, count: int) -> tuple[Target, ...]:
    """Returns the targets of a status or table. `next` counts from the start of the first
    target."""
    targets = []
    position = 0
    for _ in range(count):
        if position + _TARGET.size > len(content):
            break
        start, length, _status, following, kind = _TARGET.unpack_from(content, position)
        parameters = content[position + _TARGET.size : following]
        targets.append(Target(start, length, _text(kind), _text(parameters)))
        position = following
    return tuple(targets)


def _text(field: bytes) -> str:
    return field.split(b"\0", 1)[0].decode(errors="replace")


def _minor(device: int) -> int:
    """Returns the minor number in a device number of the kernel's huge_encode_dev."""
    return (device & 0xFF) | ((device >> 12) & 0xFFF00)


def call(
    command: Command,
    name: str,
    *,
    uuid: str = "",
    flags: Flag = Flag.NONE,
    udev: UdevFlag | None = None,
    table: tuple[Target, ...] = (),
    message: str = "",
    new_name: str = "",
) -> Answer:
    """Sends a message and returns the answer. Raises OSError with the kernel's error number: ENXIO
    if there is no such device, EBUSY if it is in use or exists."""
    content = encode_target_message(message) if message else encode_table(table)
    if new_name:
        content = new_name.encode() + b"\0"
    buffer_bytes = _ANSWER_BYTES
    while True:
        buffer = encode(
            name,
            uuid=uuid,
            flags=flags,
            event_number=0 if udev is None else cookie(udev),
            target_count=len(table),
            content=content,
            buffer_bytes=buffer_bytes,
        )
        ioctl(_control(), request_number(command), buffer)
        # A query's answer carries its targets; other answers repeat what was sent.
        answer = decode(bytes(buffer) if command is Command.TABLE_STATUS else bytes(buffer[:512]))
        if not answer.flags & Flag.BUFFER_FULL:
            return answer
        buffer_bytes = _larger_buffer(buffer_bytes, _ANSWER_MAX_BYTES, f"the status of {name}")


def list_devices(uuid_prefixes: Iterable[str]) -> set[tuple[str, int]]:
    """Returns the name and the minor number of each device with one of these prefixes."""
    return {device for prefix in uuid_prefixes for device in decode_list(_list(prefix))}


def event_numbers() -> dict[str, str]:
    """Returns the raw event number of each of vastskyd's devices, by its UUID."""
    return dict(_EVENTS.findall(_list(UUID_PREFIX)[_HEADER.size :].decode("latin-1")))


def _list(uuid_prefix: str) -> bytes:
    """Returns the kernel's list, or an empty one if there is no control node or no module."""
    buffer_bytes = _ANSWER_BYTES
    while True:
        buffer = encode("", uuid=uuid_prefix, flags=Flag.UUID, buffer_bytes=buffer_bytes)
        try:
            ioctl(_control(), request_number(Command.LIST_DEVICES), buffer)
        except OSError as error:
            if error.errno not in (errno.ENOENT, errno.ENODEV):
                raise
        if not decode(bytes(buffer[:512])).flags & Flag.BUFFER_FULL:
            return bytes(buffer)
        buffer_bytes = _larger_buffer(buffer_bytes, _LIST_MAX_BYTES, "the list of devices")


def decode_list(message: bytes) -> Iterator[tuple[str, int]]:
    """Yields the name and minor number of each struct dm_name_list. `next` counts from the start of
    the device's own; a list without devices has one with the device number 0."""
    position = _HEADER.unpack_from(message)[4]
    following = 1
    while following and position + _LISTED.size <= len(message):
        device, following = _LISTED.unpack_from(message, position)
        if device:
            yield _text(message[position + _LISTED.size :][:_NAME_BYTES]), _minor(device)
        position += following


def _larger_buffer(buffer_bytes: int, max_bytes: int, what: str) -> int:
    if buffer_bytes >= max_bytes:
        raise OSError(errno.ENOSPC, f"{what} exceeds the maximum buffer size")
    return buffer_bytes * 4


@cache
def _control() -> int:
    """Opens the control node once per process.

    Its only state is the last event number, which matters only to `arm`.
    """
    return os.open(CONTROL, os.O_RDWR | os.O_CLOEXEC)


def open_events() -> int:
    """Opens a control node to poll. It is readable when an event came after the last `arm`."""
    control = os.open(CONTROL, os.O_RDWR | os.O_CLOEXEC)
    arm(control)
    return control


def arm(control: int) -> None:
    """Records the current event number, for polling. Does not sleep."""
    ioctl(control, request_number(Command.DEV_ARM_POLL), encode("", buffer_bytes=0))
