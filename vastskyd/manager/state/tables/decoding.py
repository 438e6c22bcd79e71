"""Decodes the manager's records in batches, with little memory overhead."""

from collections.abc import Iterable, Iterator, Mapping
from itertools import batched
from typing import Any

import msgspec

from vastskyd.model.cluster.disks import Disk, Extent
from vastskyd.model.cluster.records import Volume
from vastskyd.model.errors import DECODE_ERRORS, DamagedError
from vastskyd.model.ids import DiskId, ExtentId, VolumeId
from vastskyd.model.record import Record

_AT_ONCE = 1000
_ARRAY_32 = b"\xdd"  # MessagePack's array marker, followed by the number of elements


def decode[R: Record](
    record_type: type[R], rows: Iterable[tuple[str, str, bytes]]
) -> Iterator[list[R]]:
    """Yields the records of these rows in batches.

    Raises DamagedError with the kind and key of an unreadable record.
    """
    decoder = msgspec.msgpack.Decoder(list[record_type])  # type: ignore[valid-type]
    for some in batched(rows, _AT_ONCE):
        head = _ARRAY_32 + len(some).to_bytes(4, "big")
        try:
            yield decoder.decode(head + b"".join([content for _, _, content in some]))
        except DECODE_ERRORS:
            yield [_decode_one(record_type, *row) for row in some]


def _decode_one[R: Record](record_type: type[R], kind: str, key: str, content: bytes) -> R:
    try:
        return msgspec.msgpack.decode(content, type=record_type)
    except DECODE_ERRORS as error:
        raise DamagedError(f"record {kind}/{key} cannot be read: {error}") from error


class SharedIds:
    """Interns the ids and numbers in decoded records.

    Otherwise the duplicate objects would take a third of the memory.
    """

    def __init__(self, disks: Mapping[DiskId, Disk], extents: Mapping[ExtentId, Extent]) -> None:
        """`disks` and `extents` are the records decoded earlier."""
        self._disks = disks
        self._extents = extents
        self._volumes: dict[VolumeId, VolumeId] = {}
        self._numbers: dict[int, int] = {}

    def use_in(self, records: list[Any]) -> None:
        match records:
            case [Extent(), *_]:
                self._use_in_extents(records)
            case [Volume(), *_]:
                self._use_in_volumes(records)

    def _use_in_extents(self, extents: list[Extent]) -> None:
        put, disks, volumes, numbers = (
            msgspec.structs.force_setattr, self._disks, self._volumes, self._numbers
        )  # fmt: skip
        for extent in extents:
            if (disk := disks.get(extent.disk)) is not None:
                put(extent, "disk", disk.id)
            put(extent, "volume", volumes.setdefault(extent.volume, extent.volume))
            number = extent.offset_bytes
            put(extent, "offset_bytes", numbers.setdefault(number, number))
            number = extent.length_bytes
            put(extent, "length_bytes", numbers.setdefault(number, number))

    def _use_in_volumes(self, volumes: list[Volume]) -> None:
        put, extents = msgspec.structs.force_setattr, self._extents
        for volume in volumes:
            put(volume, "id", self._volumes.get(volume.id, volume.id))
            for segment in (*volume.segments, *volume.journals):
                for leg in segment.legs:
                    if (extent := extents.get(leg.extent)) is not None:
                        put(leg, "extent", extent.id)
