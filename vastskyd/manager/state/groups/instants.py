"""Finds the snapshots that the members of a group have got at one instant.

They have the same name and the same time, because one commit records both for all members.
"""

import zlib

from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.groups.members import followers_of, main_of
from vastskyd.manager.state.pools import find_snapshot
from vastskyd.model.cluster.pools import Snapshot
from vastskyd.model.cluster.records import Volume

# 15 ms in all, in steps that a float resolves until the year 2106.
_OFFSETS = 2**15
_OFFSET_S = 2**-21


def with_followers(records: ClusterState, volume: Volume, *, alone: bool = False) -> list[Volume]:
    """Returns the volumes that a snapshot, a backup or a rollback of this one covers."""
    return [volume] if alone else [volume, *followers_of(records, volume)]


def counterpart(volume: Volume, snapshot: Snapshot) -> Snapshot | None:
    """Returns the volume's snapshot of the same instant as another member's."""
    found = find_snapshot(volume, snapshot.name)
    return found if found is not None and found.made_s == snapshot.made_s else None


def own_time(volume: Volume, estimate_s: float, requested_s: float) -> float:
    """Returns a time near the estimate, so that independent snapshots with the same name and
    estimate are not taken for counterparts. It is never before the request."""
    offset_s = zlib.crc32(volume.id.encode()) % _OFFSETS * _OFFSET_S
    return estimate_s - offset_s if estimate_s - offset_s >= requested_s else requested_s + offset_s


def of_instant(members: list[Volume], snapshot: Snapshot) -> list[tuple[Volume, Snapshot]]:
    """Returns the members that have a snapshot of this instant, each with its own."""
    return [(each, found) for each in members if (found := counterpart(each, snapshot))]


def scheduling_main(records: ClusterState, volume: Volume) -> Volume | None:
    """Returns the main volume whose snapshot schedule takes the place of this follower's."""
    main = main_of(records, volume)
    return main if main is not None and main.schedule is not None else None
