"""Checks a volume's new mount point against the other volumes and against what its heads report."""

from vastskyd.manager.commands.service_checks import online_heads
from vastskyd.manager.rules.readiness import mount_point_state
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.records import Volume
from vastskyd.model.errors import ConflictError
from vastskyd.model.mount_points import MOUNT_ROOT, checked_mount_point, overlap


def requested_path(context: PlanningContext, volume: Volume, text: str) -> str:
    """Returns the value for `Mount.path`, which is empty for the default mount point."""
    if not text or text.removesuffix("/") == f"{MOUNT_ROOT}/{volume.name}":
        return ""
    path = checked_mount_point(text)
    for other in context.records.volumes.values():
        taken = other.serving.path if other.serving and other.id != volume.id else ""
        if taken and overlap(path, taken):
            raise ConflictError(
                f"volume {other.name} is served at {taken}",
                hint="choose a mount point that is neither inside nor above another volume's",
            )
    return path


def check_new_path(context: PlanningContext, volume: Volume, path: str) -> None:
    """Raises ConflictError if one of the volume's heads cannot mount it there."""
    for head in online_heads(context, volume):
        state = mount_point_state(context.node_status[head], path)
        if state.fault:
            raise ConflictError(state.problem(head), hint=state.remedy(head))
    on = volume.user_attachment()
    if on and mount_point_state(context.node_status[on.head], path).has_files:
        context.warnings.append(
            f"the files in {path} on {on.head} are hidden while the volume is mounted there;"
            " they are neither copied nor deleted"
        )
