"""Keeps volumes from heads whose kernel does not check the alignment of direct I/O.

Such a kernel passes a misaligned request down. md refuses it, but dm-multipath retries it for ever,
and dm-mirror crashes. vastskyd sends none, so these heads can still repair detached volumes.
A head with alignment filters reports no such fault.
"""

from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.layouts import needs_alignment_check
from vastskyd.model.cluster.records import Volume
from vastskyd.model.ids import NodeId
from vastskyd.model.state.capabilities import ALIGNMENT_FAULT, ALIGNMENT_HINT, Capability

NOTE = (
    f"{ALIGNMENT_FAULT}: no shared, linear or mirror volumes, and no online layout changes;"
    f" {ALIGNMENT_HINT}"
)


def copy_obstacle(context: PlanningContext, volume: Volume) -> str:
    """Returns why no segment may be copied to new legs now, or an empty string."""
    on = volume.attachment
    if on is None or context.node_status[on.head].has(Capability.ALIGNMENT):
        return ""
    if on.mending and not (volume.pool and volume.pool.clones):  # QEMU exports it to clones
        return ""
    return (
        f"volume {volume.name} cannot be copied while in use on {on.head}, whose kernel"
        f" {ALIGNMENT_FAULT}"
    )


def volumes_at_risk(context: PlanningContext, head: NodeId) -> list[str]:
    """Returns the names of the volumes that an affected head should not use or stand by for."""
    volumes, indexes = context.records.volumes, context.records.indexes
    ids = {v for v in indexes.attached_on.get(head, ()) if copy_obstacle(context, volumes[v])}
    ids.update(indexes.standby_for.get(head, ()), indexes.used_on.get(head, ()))
    return sorted(volumes[each].name for each in ids if needs_alignment_check(volumes[each]))
