"""Encodes and decodes the disk metadata in one slot (docs/internals/formats.md).

The header's fields and the range that its checksum covers are the same in every format version, so
metadata of a later version can be distinguished from damaged metadata.
"""

import hashlib
import struct

import msgspec

from vastskyd.model.cluster.volume_settings import VolumeSettings
from vastskyd.model.errors import DECODE_ERRORS, DamagedError, InvalidError
from vastskyd.model.ids import NodeId
from vastskyd.model.ondisk.disk_metadata import (
    ENCRYPTION_FEATURE,
    MIRROR_FEATURE,
    PARITY_FEATURE,
    POOL_FEATURE,
    SLOT_BYTES,
    SLOT_MAGIC,
    UNZEROED_POOL_FEATURE,
    DiskDescription,
    ExtentRecord,
    problem,
)

MAGIC = SLOT_MAGIC
FORMAT_VERSION = 1
# The same body, but readers must support the required features. Release 0.2.0 reads only format 1,
# so it does not use such a disk either.
FORMAT_WITH_FEATURES = 2
KNOWN_FEATURES = frozenset(
    {ENCRYPTION_FEATURE, MIRROR_FEATURE, PARITY_FEATURE, POOL_FEATURE, UNZEROED_POOL_FEATURE}
)

# A slot is written in whole blocks, as direct I/O requires.
BLOCK_BYTES = 4096

# magic, format version, body length, generation; then the checksum.
_FIELDS = struct.Struct("<8sIIQ")
CHECKSUM_BYTES = 32
HEADER_BYTES = _FIELDS.size + CHECKSUM_BYTES
BODY_MAX_BYTES = SLOT_BYTES - HEADER_BYTES


class NewerVersionError(DamagedError):
    """The slot is intact but requires a newer vastskyd."""

    def __init__(self, why: str, generation: int) -> None:
        super().__init__(
            f"the disk needs a newer vastskyd: {why}", hint="upgrade vastskyd on this host"
        )
        self.generation = generation


class _Features(msgspec.Struct):
    required_features: tuple[str, ...] = ()


def encode(description: DiskDescription, generation: int) -> bytes:
    """Returns the slot's content, padded to whole blocks.

    Raises InvalidError for metadata that `decode` would reject.
    """
    if wrong := problem(description):
        raise InvalidError(f"the metadata of disk {description.disk} is invalid: {wrong}")
    body = msgspec.msgpack.encode(description)
    if len(body) > BODY_MAX_BYTES:
        body = msgspec.msgpack.encode(_fitted(description))
    if len(body) > BODY_MAX_BYTES:
        raise InvalidError(f"the metadata of disk {description.disk} does not fit its slot")
    version = FORMAT_WITH_FEATURES if description.required_features else FORMAT_VERSION
    fields = _FIELDS.pack(MAGIC, version, len(body), generation)
    padding = bytes(-(HEADER_BYTES + len(body)) % BLOCK_BYTES)
    return fields + _checksum(fields, body + padding) + body + padding


def unstored_settings(description: DiskDescription) -> tuple[str, ...]:
    """Returns the names of the volumes whose settings `encode` omits."""
    if _excess_bytes(description) <= 0:
        return ()
    pairs = zip(description.extents, _fitted(description).extents, strict=True)
    return tuple(sorted({old.volume_name for old, new in pairs if _has_lost_settings(old, new)}))


def _has_lost_settings(old: ExtentRecord, new: ExtentRecord) -> bool:
    had_some = bool(old.sealed) or old.settings not in (None, VolumeSettings())
    return had_some and not (new.sealed or new.settings)


def _excess_bytes(description: DiskDescription) -> int:
    return len(msgspec.msgpack.encode(description)) - BODY_MAX_BYTES


def _fitted(description: DiskDescription) -> DiskDescription:
    """Omits the zeroed ranges first. Omits settings before snapshots, because they can be entered
    again after a rebuild. Those that mark a volume as incomplete go last: only a disk that could
    not be updated at all would be worse than their loss."""
    description = _with_fewer_hosts(msgspec.structs.replace(description, zeroed=(), witnessed=()))
    fitted = _with_fewer_settings(description)
    if _excess_bytes(fitted) <= 0:
        return fitted
    fitted = _with_fewer_settings(_without_snapshots(description))
    return _with_fewer_settings(fitted, keeps_marks=False)


def _with_fewer_hosts(description: DiskDescription) -> DiskDescription:
    """Omits the host names of parity legs, extent by extent, until the metadata fits. A rebuild
    needs a name only for a disk that is missing, and usually finds it in another extent."""
    extents, excess_bytes = list(description.extents), _excess_bytes(description)
    for index, extent in enumerate(extents):
        if excess_bytes > 0 and extent.parity is not None:
            excess_bytes -= sum(len(leg.node) for leg in extent.legs)
            legs = tuple(msgspec.structs.replace(leg, node=NodeId("")) for leg in extent.legs)
            extents[index] = msgspec.structs.replace(extent, legs=legs)
    return msgspec.structs.replace(description, extents=tuple(extents))


def _with_fewer_settings(
    description: DiskDescription, *, keeps_marks: bool = True
) -> DiskDescription:
    """Omits the largest settings until the metadata fits."""
    extents, excess_bytes = list(description.extents), _excess_bytes(description)
    sizes = [len(each.sealed) + len(msgspec.msgpack.encode(each.settings)) for each in extents]
    for index in sorted(range(len(extents)), key=sizes.__getitem__, reverse=True):
        settings = extents[index].settings
        is_kept = keeps_marks and settings is not None and settings.marks() is not None
        if excess_bytes > 0 and (extents[index].sealed or settings) and not is_kept:
            excess_bytes -= sizes[index]
            extents[index] = msgspec.structs.replace(extents[index], settings=None, sealed=b"")
    return msgspec.structs.replace(description, extents=tuple(extents))


def _without_snapshots(description: DiskDescription) -> DiskDescription:
    """Returns the metadata without snapshot names, for a disk on which they do not fit into a slot.

    Only a rebuild of the manager's database needs them.
    """
    replace = msgspec.structs.replace
    extents = (
        replace(each, pool=each.pool and replace(each.pool, snapshots=(), steps=(), group=()))
        for each in description.extents
    )
    return replace(description, extents=tuple(extents))


def decode(slot: bytes) -> tuple[DiskDescription, int]:
    """Returns the metadata and the generation in a slot. Trailing bytes are ignored.

    Raises NewerVersionError if a later release wrote the slot, and DamagedError for any other
    content that `encode` does not produce.
    """
    if len(slot) < BLOCK_BYTES or not slot.startswith(MAGIC):
        raise DamagedError("there is no disk metadata")
    _, version, body_bytes, generation = _FIELDS.unpack_from(slot)
    end = -(-(HEADER_BYTES + body_bytes) // BLOCK_BYTES) * BLOCK_BYTES
    if end > min(len(slot), SLOT_BYTES):
        raise DamagedError("the disk metadata is truncated")
    checksum = slot[_FIELDS.size : HEADER_BYTES]
    if _checksum(slot[: _FIELDS.size], slot[HEADER_BYTES:end]) != checksum:
        raise DamagedError("the disk metadata's checksum is wrong")
    if version not in (FORMAT_VERSION, FORMAT_WITH_FEATURES):
        raise NewerVersionError(f"its metadata has format {version}", generation)
    body = slot[HEADER_BYTES : HEADER_BYTES + body_bytes]
    return _description(version, body, generation), generation


def _description(version: int, body: bytes, generation: int) -> DiskDescription:
    try:
        required = msgspec.msgpack.decode(body, type=_Features).required_features
        if unknown := sorted(set(required) - KNOWN_FEATURES):
            raise NewerVersionError(f"it uses {', '.join(unknown)}", generation)
        description = msgspec.msgpack.decode(body, type=DiskDescription)
    except DECODE_ERRORS as error:
        if version != FORMAT_VERSION:
            raise NewerVersionError(f"its metadata cannot be read: {error}", generation) from error
        raise DamagedError(f"the disk metadata cannot be decoded: {error}") from error
    if wrong := problem(description):
        raise DamagedError(f"the disk metadata is inconsistent: {wrong}")
    return description


def _checksum(fields: bytes, rest: bytes) -> bytes:
    return hashlib.blake2b(fields + rest, digest_size=CHECKSUM_BYTES).digest()
