"""Describes a split brain until the administrator has resolved it."""

from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.model.api.views import Problem, SubjectType
from vastskyd.model.cluster.histories import split_suffix
from vastskyd.model.cluster.records import Severity, Volume


def split_brain(records: ClusterState, other: Volume) -> Problem | None:
    """Returns the problem if the volume holds another history of a volume that still exists.
    Renaming it means that both are kept."""
    volume = records.volumes.get(other.split_from)
    if volume is None or not other.name.endswith(split_suffix(other.id)):
        return None
    return Problem(
        kind="split-brain",
        severity=Severity.ERROR,
        subject_type=SubjectType.VOLUME,
        subject=other.id,
        about=other.name,
        message=f"volume {volume.name} has a split brain: both sides of a recovery may have"
        f" written to it, and the other side's data is in volume {other.name}",
        hint=f"compare them, then keep both with `vastskyctl volume rename {other.name} NAME`,"
        f" discard the other side's data with `vastskyctl volume delete {other.name}`, or use it"
        f" with `vastskyctl volume replace {volume.name} {other.name}`",
    )
