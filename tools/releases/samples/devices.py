"""Describes where disks, thin pools and mirrors keep their data, and how devices are named.

The kernel owns the formats of thin metadata and mirror logs. Their positions and parameters are
ours, and must not change for an existing volume.
"""

from collections.abc import Iterable
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import msgspec

from vastskyd.head.planning.layouts import dm_mirror
from vastskyd.head.planning.pools import pool_table
from vastskyd.kernel import direct_io
from vastskyd.kernel.devicemapper import mirrors, pool_steps, pool_tables, tables
from vastskyd.kernel.devicemapper.ioctl import Target
from vastskyd.model import device_names as names
from vastskyd.model.cluster.pools import PoolCondition, PoolStep, StepKind
from vastskyd.model.ondisk import disk_metadata
from vastskyd.model.state.desired_state import NodeDesiredState, SegmentSpec, VolumeSpec
from vastskyd.model.units import MIB
from vastskyd.transports.iscsi import names as iscsi
from vastskyd.transports.nvme import names as nvme

from . import import_moved

exports = import_moved("vastskyd.model.export_names", "vastskyd.model.device_names")

_VOLUME, _EXTENT = "a" * 24, "e" * 16
_MIRROR_SIZES_MIB = (8, 24_000, 24_001, 1 << 20)


def describe(desired: bytes) -> dict[str, Any]:
    """`desired` is the encoded desired state of the sample cluster's head."""
    head = msgspec.msgpack.decode(desired, type=NodeDesiredState).head
    volumes = {volume.name: volume for volume in head.volumes}
    return {
        "disk": {
            "slot_offsets": list(disk_metadata.SLOT_OFFSETS_BYTES),
            "slot_bytes": disk_metadata.SLOT_BYTES,
        },
        "snapshot_pool": _pool(volumes["data"], volumes["data"].size_bytes),
        "thin_pool": _pool(volumes["thin"], 0),
        "pool_messages": {kind: _messages(StepKind(kind)) for kind in ("create", "copy", "delete")},
        "mirrors": {str(each.index): _mirror(each) for each in volumes["mirrored"].segments},
        "mirror_regions": {f"{n} MiB": tables.region_bytes(n * MIB) for n in _MIRROR_SIZES_MIB},
        "mirror_mark": _mark(),
        "dm_names": _dm_names(),
        "other_names": _other_names(),
    }


def _lines(table: Iterable[Target]) -> list[str]:
    return [f"{t.start_sectors} {t.length_sectors} {t.kind} {t.parameters}" for t in table]


def _pool(volume: VolumeSpec, mapped_bytes: int) -> dict[str, Any]:
    table = pool_table(volume, tuple(f"segment{each.index}" for each in volume.segments))
    metadata, data = (
        tuple((each.device, each.offset_bytes, each.length_bytes) for each in part)
        for part in (getattr(table, "metadata", None) or table.map, table.space)  # `map` in 0.3.0
    )
    data_bytes = sum(each.length_bytes for each in table.space)
    initial = getattr(pool_tables, "initial_metadata", None) or pool_tables.first_map  # in 0.3.0
    block = [table.block_bytes] if hasattr(table, "block_bytes") else []  # fixed in 0.3.0
    return {
        "metadata": _lines(tables.linear(metadata)),
        "data": _lines(pool_tables.space(data)),
        "pool": _lines(pool_tables.pool("metadata", "data", data_bytes, *block)),
        "volume": _lines(pool_tables.thin("pool", volume.pool.device, volume.size_bytes)),
        "snapshots": {
            each.name: _lines(pool_tables.thin("pool", each.device, each.size_bytes))
            for each in volume.pool.snapshots
        },
        "initial_xml": initial(mapped_bytes, data_bytes, *block),
    }


def _messages(kind: StepKind) -> list[str]:
    """Returns the dm messages of step 5, which assign thin device ids and the transaction id."""
    status = pool_tables.PoolState(PoolCondition.WRITABLE, step=4)
    with (
        patch.object(pool_steps, "active_table"),
        patch.object(pool_steps, "state", return_value=status),
        patch.object(pool_steps, "send") as send,
    ):
        pool_steps.take(names.PoolName(_VOLUME, 3), PoolStep(number=5, kind=kind, device=2), "")
    return [call.args[1] for call in send.call_args_list]


def _mirror(spec: SegmentSpec) -> dict[str, list[str]]:
    """Returns the tables of a segment on a head without local legs. They name the log's leg."""
    legs = [SimpleNamespace(name=leg, device=leg.extent) for leg in spec.legs]
    draft = SimpleNamespace(observed=SimpleNamespace(is_local=lambda _: False))
    segment = SimpleNamespace(spec=spec, assembled_states=tuple, in_state=tuple)
    table = dm_mirror._table(draft, segment, legs)
    return {
        "redundant": _lines(tables.copies(table.legs, table.size_bytes, table.log, "")),
        "degraded": _lines(tables.copies(table.legs[:1], table.size_bytes)),
        "rebuilding": _lines(tables.filling("copies", table.legs[1], table.size_bytes)),
    }


def _mark() -> dict[str, Any]:
    with patch.object(direct_io, "write") as write:
        mirrors._write_mark("leg", mirrors.Mark(7, logged=True))
    _, offset_bytes, content = write.call_args.args
    return {"offset": offset_bytes, "hex": content.hex()}


def _dm_names() -> dict[str, str]:
    """Returns the UUID of each kind of device by its name. A daemon adopts devices by these."""
    mirror, pool = names.MirrorName(_VOLUME, 1, 3), names.PoolName(_VOLUME, 3)
    devices = (
        names.LegName(_VOLUME, 1, _EXTENT, 3),
        names.ChangeName(_VOLUME, 1, 3),
        names.SourceName(_VOLUME, 2, 3),
        names.CloneExtentName(_VOLUME, _EXTENT, 3),
        mirror,
    )
    return {
        **{each.dm_name(): each.dm_uuid() for each in devices},
        **{pool.dm_name(part): pool.dm_uuid(part) for part in ("pool", "map", "space")},
        mirror.copies_dm_name(): mirror.copies_dm_uuid(),
        names.extent_dm_name(_EXTENT): names.extent_dm_uuid(_EXTENT),
        names.volume_dm_name("data"): names.VolumeDeviceName(_VOLUME, 3).dm_uuid(),
        names.snapshot_dm_name("data@monday"): names.SnapshotDeviceName(_VOLUME, 2, 3).dm_uuid(),
    }


def _other_names() -> dict[str, str]:
    return {
        "device": names.volume_device("data"),
        "md_uuid": names.array_uuid(_VOLUME, 1),
        "nbd_export": exports.export_name(_EXTENT, "key"),
        "export_unit": exports.export_unit("n1"),
        "served_target": exports.served_target(_VOLUME),
        "iscsi_target": iscsi.target_name(_EXTENT, 3),
        "iscsi_initiator": iscsi.initiator_name(names.PathName(_EXTENT, 3, 1, 2)),
        "nvme_subsystem": nvme.subsystem_name(_EXTENT, 3),
        "nvme_host": nvme.host_name("n1", _EXTENT, 3),
    }
