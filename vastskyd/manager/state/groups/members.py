"""Looks up the members of a group: a main volume, and the volumes that follow it.

A follower records the identity of its main volume, which survives a compaction and a replacement.
"""

from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.identities import owner_of
from vastskyd.model.cluster.records import Volume


def main_of(records: ClusterState, volume: Volume) -> Volume | None:
    """Returns None if the volume is no follower, or if a recovery has not found its main volume."""
    if not volume.follows or volume.is_spare:
        return None
    main = owner_of(records, volume.follows)
    return None if main is None or main.is_spare else main


def followers_of(records: ClusterState, volume: Volume) -> list[Volume]:
    """Returns the volume's followers, in the order of their names."""
    ids = records.indexes.followers.get(volume.repository)
    if not ids or volume.is_spare:
        return []
    return sorted((records.volumes[each] for each in ids), key=lambda each: each.name)


def members_of(records: ClusterState, volume: Volume) -> list[Volume]:
    """Returns the main volume of the volume's group, and then its followers. A volume without a
    group is the only member of its own."""
    main = main_of(records, volume) or volume
    return [main, *followers_of(records, main)]
