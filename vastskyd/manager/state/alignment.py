"""Keeps volumes from heads whose kernel does not check the alignment of direct I/O.

Such a kernel passes a misaligned request down. md refuses it, but dm-multipath retries it for ever,
and dm-mirror crashes. vastskyd sends none, so these heads can still repair detached volumes.
"""

from collections.abc import Iterable

from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.layouts import needs_alignment_check
from vastskyd.model.cluster.records import Volume
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import NodeId

FAULT = "mishandles misaligned direct I/O"
HINT = "boot a kernel with commit 14b007e17881 (Linux 7.3), or one older than 6.18"
NOTE = f"{FAULT}: no shared, linear or mirror volumes, and no online layout changes; {HINT}"


def check_alignment(context: PlanningContext, volume: Volume, heads: Iterable[NodeId]) -> None:
    """Raises ConflictError if one of the heads cannot offer the volume to programs."""
    for head in heads:
        if context.node_status[head].endangers(volume):
            raise ConflictError(
                f"the kernel of {head} {FAULT}, which can hang volume {volume.name}",
                hint="shared volumes, unfinished clones and the layouts linear and mirror need"
                f" another head; or, on {head}, {HINT}",
            )


def copy_obstacle(context: PlanningContext, volume: Volume) -> str:
    """Returns why no segment may be copied to new legs now, or an empty string."""
    on = volume.attachment
    if on is None or not context.node_status[on.head].lacks_alignment_check:
        return ""
    if on.mending and not (volume.pool and volume.pool.clones):  # QEMU exports it to clones
        return ""
    return f"volume {volume.name} cannot be copied while in use on {on.head}, whose kernel {FAULT}"


def volumes_at_risk(context: PlanningContext, head: NodeId) -> list[str]:
    """Returns the names of the volumes that the head uses or stands by for, but should not."""
    if not context.node_status[head].lacks_alignment_check:
        return []
    volumes, indexes = context.records.volumes, context.records.indexes
    ids = {v for v in indexes.attached_on.get(head, ()) if copy_obstacle(context, volumes[v])}
    ids.update(indexes.standby_for.get(head, ()), indexes.used_on.get(head, ()))
    return sorted(volumes[each].name for each in ids if needs_alignment_check(volumes[each]))
