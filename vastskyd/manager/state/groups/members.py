"""Looks up the members of a group: a main volume, and the volumes that follow it.

A follower records the identity of its main volume, which survives a compaction and a replacement.
"""

from collections.abc import Iterable

from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.manager.state.identities import owner_of
from vastskyd.model.cluster.records import AttachmentState, Volume
from vastskyd.model.ids import NodeId, VolumeId


def is_follower(volume: Volume) -> bool:
    """Returns whether the volume follows another one, even a missing one."""
    return bool(volume.follows) and not volume.is_spare


def main_of(records: ClusterState, volume: Volume) -> Volume | None:
    """Returns None if the volume is no follower, or if a recovery has not found its main volume."""
    if not (volume.follows and is_follower(volume)):  # most volumes then need no call
        return None
    main = owner_of(records, volume.follows)
    return None if main is None or main.is_spare else main


def followers_of(records: ClusterState, volume: Volume) -> list[Volume]:
    """Returns the volume's followers, in the order of their names."""
    groups = records.indexes.followers
    ids = groups.get(volume.repository) if groups else None
    if not ids or volume.is_spare:
        return []
    return sorted((records.volumes[each] for each in ids), key=lambda each: each.name)


def members_of(records: ClusterState, volume: Volume) -> list[Volume]:
    """Returns the main volume of the volume's group, and then its followers. A volume without a
    group is the only member of its own."""
    main = main_of(records, volume) or volume
    return [main, *followers_of(records, main)]


def without_main_volume(records: ClusterState) -> list[Volume]:
    """Returns the followers whose main volume is missing, in the order of their names."""
    groups = records.indexes.followers.items()
    ids = (each for main, ids in groups if not owner_of(records, main) for each in ids)
    return sorted((records.volumes[each] for each in ids), key=lambda each: each.name)


def unknown_volumes(records: ClusterState, identities: Iterable[VolumeId]) -> tuple[VolumeId, ...]:
    """Returns the identities that belong to no volume."""
    return tuple(each for each in identities if owner_of(records, each) is None)


def destination_of(volume: Volume) -> NodeId | None:
    """Returns the volume's head, or the next one during a move."""
    on = volume.user_attachment()
    return None if on is None or on.state is AttachmentState.UNFENCED else on.then or on.head


def copy_standby_heads(records: Transaction, main: Volume) -> None:
    for each in followers_of(records, main):
        records.update(each, standby=main.standby, lost_standby=main.lost_standby)
