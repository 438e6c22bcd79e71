"""Relates the attachments of followers to that of their main volume."""

from collections.abc import Iterable, Iterator

from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.groups.members import followers_of, main_of
from vastskyd.model.cluster.records import AttachmentState, Volume, VolumeState
from vastskyd.model.ids import NodeId

_LEAVING = (AttachmentState.DETACHING, AttachmentState.UNFENCED)


def with_followers(records: ClusterState, volume: Volume) -> list[Volume]:
    """Returns the volumes that the head of this one must be able to run."""
    if not (followers := followers_of(records, volume)):
        return [volume]
    return [volume, *(each for each in followers if each.state is VolumeState.AVAILABLE)]


def led_followers(records: ClusterState, volume: Volume) -> list[Volume]:
    """Returns the followers that go wherever the volume goes. Shared ones follow their users."""
    return [] if volume.shared else with_followers(records, volume)[1:]


def leader_of(records: ClusterState, volume: Volume) -> Volume | None:
    """Returns the main volume that decides for this one. While that is detached, none does."""
    main = None if volume.shared else main_of(records, volume)
    return main if main and main.user_attachment() else None


def name_to_move(records: ClusterState, volume: Volume) -> str:
    """Returns the name that `volume move` and `volume failover` accept for the volume."""
    return (leader_of(records, volume) or volume).name


def with_main_volumes(records: ClusterState, volumes: Iterable[Volume]) -> Iterator[Volume]:
    """Yields each volume once, as it is by then, and also the main volumes of the followers."""
    ids = {each.id: None for v in volumes for each in (main_of(records, v), v) if each}
    return (records.volumes[each] for each in ids)  # the first change replaces that table


def head_of(volume: Volume) -> NodeId | None:
    on = volume.user_attachment()
    return None if on is None else on.head


def main_head(records: ClusterState, follower: Volume) -> NodeId | None:
    """Returns None while the main volume has no head, or leaves it: its services may still run."""
    main = main_of(records, follower)
    on = None if main is None else main.user_attachment()
    return None if on is None or on.state in _LEAVING else on.head


def is_with_main(records: ClusterState, follower: Volume) -> bool:
    main = main_of(records, follower)
    return main is not None and head_of(main) is not None and head_of(main) == head_of(follower)


def is_apart(records: ClusterState, volume: Volume) -> bool:
    """Returns whether a follower has yet to be taken to the head of its main volume."""
    return leader_of(records, volume) is not None and not is_with_main(records, volume)


def awaited_follower(records: ClusterState, volume: Volume) -> Volume | None:
    """Returns a follower that is not attached on the volume's head yet."""
    for each in led_followers(records, volume):
        on = each.user_attachment()
        if on is None or on.head != head_of(volume) or on.state is not AttachmentState.ATTACHED:
            return each
    return None


def describe_group(records: ClusterState, volume: Volume) -> str:
    """Returns "volume db", or "volumes db, wal" if others go with it."""
    names = [each.name for each in (volume, *led_followers(records, volume))]
    return f"{'volumes' if names[1:] else 'volume'} {', '.join(names)}"
