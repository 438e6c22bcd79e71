"""Derives an extent's device name, export and cache setting from its desired state."""

from vastskyd.model.device_names import (
    clone_extent_dm_name,
    export_name,
    extent_dm_name,
)
from vastskyd.model.ids import NodeId
from vastskyd.model.state.desired_state import ExtentPresence, ExtentSpec
from vastskyd.ports.transport import Export


def is_uncached(spec: ExtentSpec) -> bool:
    """Returns whether the head's own disk does without its cache. Parity requires that, and with a
    leg on another host each write waits for a durable one anyway."""
    return spec.recovery.parity is not None or len({leg.node for leg in spec.recovery.legs}) > 1


def dm_name(spec: ExtentSpec) -> str:
    return clone_extent_dm_name(spec.id) if spec.in_pool else extent_dm_name(spec.id)


def wanted_export(spec: ExtentSpec, head: NodeId) -> Export:
    return Export(
        head=head,
        extent=spec.id,
        epoch=spec.epoch,
        name=export_name(spec.id, spec.export_key),
        transport=spec.transport,
        sector_bytes=spec.sector_bytes,
    )


def is_wanted(export: Export, spec: ExtentSpec) -> bool:
    return (
        spec.presence is ExtentPresence.PRESENT
        and spec.head is not None
        and export == wanted_export(spec, spec.head)
    )
