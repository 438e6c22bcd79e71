"""Builds samples of disk metadata."""

import base64
import hashlib
import struct
import zlib
from pathlib import Path

from vastskyd.model.cluster.pools import Pool
from vastskyd.model.cluster.records import Encryption, Layout, LegState
from vastskyd.model.ids import ClusterId, DiskId, ExtentId, NodeId, VolumeId
from vastskyd.model.ondisk import disk_metadata_codec
from vastskyd.model.ondisk.disk_metadata import (
    AREA_START_BYTES,
    DELETED_MAX,
    LEGS_MAX,
    DiskDescription,
    ExtentRecord,
    ExtentRecordState,
)
from vastskyd.model.ondisk.disk_metadata_codec import MAGIC
from vastskyd.model.state.desired_state import LegLocation

SMALL = DiskDescription(
    cluster=ClusterId("c" * 16),
    disk=DiskId("d" * 16),
    area_start_bytes=AREA_START_BYTES,
    area_end_bytes=1 << 40,
)
LEG = LegLocation(
    extent=ExtentId("e" * 16),
    disk=DiskId("d" * 16),
    node=NodeId("n" * 63),
    offset_bytes=2**64 - 1,
    state=LegState.REBUILDING,
)


def sealed(
    body: bytes, version: int = disk_metadata_codec.FORMAT_VERSION, magic: bytes = MAGIC
) -> bytes:
    """Returns a slot with any content and a valid checksum (docs/internals/formats.md)."""
    fields = magic + struct.pack("<IIQ", version, len(body), 7)
    rest = body + bytes(-(56 + len(body)) % 4096)
    return fields + hashlib.blake2b(fields + rest, digest_size=32).digest() + rest


def parity_slot() -> bytes:
    """Returns a slot with a leg of a raid5 segment and one of its journal. Never regenerate it."""
    return zlib.decompress(
        base64.b64decode(Path(__file__).with_name("parity_slot.txt").read_text())
    )


def largest(extents: int) -> DiskDescription:
    step = 1 << 36
    return DiskDescription(
        cluster=ClusterId("c" * 64),
        cluster_name="n" * 64,
        disk=DiskId("d" * 64),
        area_start_bytes=1 << 60,
        area_end_bytes=1 << 62,
        extents=tuple(
            ExtentRecord(
                id=ExtentId(f"{number:016x}"),
                offset_bytes=(1 << 60) + number * step,
                length_bytes=step - (1 << 33),
                volume=VolumeId("v" * 24),
                segment=2**32 - 1,
                state=ExtentRecordState.PREPARING,
                epoch=2**64 - 1,
                segment_length_bytes=1 << 60,
                initialised=True,
                leg_state=LegState.REBUILDING,
                volume_name="n" * 64,
                volume_size_bytes=2**64 - 1,
                copies=2**64 - 1,
                layout=Layout.LINEAR,
                encryption=Encryption.NONE,
                segments=2**32 - 1,
                set_revision=2**64 - 1,
                deleted=True,
                mending=True,
                legs=(LEG,) * LEGS_MAX,
                map_bytes=2**64 - 1,
                pool=Pool(device=2**24 - 1, last=2**24 - 1, mapped=True),
                sector_bytes=2**16,
                key_id="k" * 16,
                unformatted=True,
                segment_copies=LEGS_MAX,
                volume_layout=Layout.RAID6,
                undecided_bytes=2**64 - 1,
                fork=2**64 - 1,
            )
            for number in range(extents)
        ),
        deleted=tuple(VolumeId("v" * 24) for _ in range(DELETED_MAX)),
        clean=tuple(
            ((1 << 60) + number * step - (1 << 32), (1 << 60) + number * step)
            for number in range(1, extents + 1)
        ),
    )
