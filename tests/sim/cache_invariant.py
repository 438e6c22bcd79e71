"""Checks that only programs which die with their head depend on a disk's cache.

Another user of a shared volume outlives the head, and so does the head's own user in a hand-over.
Their next flush would succeed on the next head, whatever the disks have lost in between.
"""

from functools import partial

from tests.sim.cluster import SimCluster
from vastskyd.manager.state.cluster_state import read
from vastskyd.model.cluster.records import Volume
from vastskyd.model.cluster.uses import UseState


def caching_hosts(cluster: SimCluster, volume: Volume) -> list[str]:
    """Returns the hosts that acknowledge writes to an in-sync leg without flushing them."""
    in_sync = {extent for segment in volume.segments for extent in segment.in_sync()}
    return [
        name
        for name, host in cluster.world.hosts.items()
        for server in host.servers.values()
        for extent, served in server.exports.items()
        if served.write_back and extent in in_sync and served.export.epoch == volume.epoch
    ]


def watch_caches(cluster: SimCluster) -> None:
    for store in (*cluster.world.stores.values(), cluster.world.shared.records):
        store.observers.append(partial(_committed, cluster))


def _committed(cluster: SimCluster, puts: tuple[tuple[str, str, bytes], ...]) -> None:
    for volume in read(sorted(row for row in puts if row[0] == "volumes")).volumes.values():
        if (on := volume.attachment) is None:
            continue
        users = [use.node for use in volume.uses if use.state is UseState.ATTACHED]
        survivors = [node for node in users if node != on.head or on.then]
        if survivors and (hosts := caching_hosts(cluster, volume)):
            cluster.world.failures.append(
                f"at {cluster.world.now_s():.1f} s: {hosts} cache writes to {volume.name},"
                f" whose users on {survivors} outlive the attachment on {on.head}"
            )
