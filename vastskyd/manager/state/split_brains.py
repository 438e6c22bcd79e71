"""Describes a split brain until the administrator has resolved it."""

from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.model.cluster.histories import split_suffix
from vastskyd.model.cluster.records import Volume
from vastskyd.model.errors import ConflictError


def split_brain(records: ClusterState, other: Volume) -> str:
    """Returns a sentence if the volume holds another history of a volume that still exists.
    Renaming it means that both are kept."""
    volume = records.volumes.get(other.split_from)
    if volume is None or other.deleting or not other.name.endswith(split_suffix(other.id)):
        return ""
    return (
        f"volume {volume.name} has a split brain: two heads may have written to it separately,"
        f" and the other side's data is in volume {other.name}"
    )


def has_split_brain(records: ClusterState, volume: Volume) -> bool:
    others = records.indexes.splits.get(volume.id, ())
    return any(split_brain(records, records.volumes[each]) for each in others)


def second_volumes(records: ClusterState, volume: Volume) -> list[Volume]:
    """Returns the second volumes of the split brains of which the volume is either side."""
    others = (records.volumes[each] for each in sorted(records.indexes.splits.get(volume.id, ())))
    return [each for each in (volume, *others) if split_brain(records, each)]


def check_one_history(records: ClusterState, volume: Volume) -> None:
    """Refuses to give either side a new id, which would end the report of the split brain."""
    for other in second_volumes(records, volume):
        raise ConflictError(split_brain(records, other), hint=split_brain_hint(records, other))


def split_brain_hint(records: ClusterState, other: Volume) -> str:
    choice = _choice_hint(records, other)
    if not other.journals:
        return choice
    # A second volume starts with empty journals, so its parity may not match its data.
    scrub = f"`vastskyctl volume scrub {other.name}`"
    return f"first attach {other.name}, and check its parity with {scrub}; {choice}"


def _choice_hint(records: ClusterState, other: Volume) -> str:
    if any(other.split_from in each for each in records.indexes.store_parts.values()):
        return (
            "its object store deletes no files until you choose one side for all its volumes;"
            ' see "Split brain" in the recovery guide'
        )
    return (
        f"compare them, then keep both with `vastskyctl volume rename {other.name} NAME`, discard"
        f" the other side's data with `vastskyctl volume delete {other.name}`, or use it with"
        f" `vastskyctl volume replace {records.volumes[other.split_from].name} {other.name}`"
    )
