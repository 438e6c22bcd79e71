"""Snapshots of a simulated host's data disk, and of the managers' database."""

import copy

from tests.sim.cluster import SimCluster


class DiskImage:
    def __init__(self, cluster: SimCluster, host: str) -> None:
        self.host, self._hosts = host, cluster.world.hosts
        media = self._hosts[host].media[0]
        self._contents = copy.deepcopy((media.data, media.meta, media.slots))

    def restore(self, host: str = "") -> None:
        """Overwrites the disk from which it was taken, or that of another host."""
        media = self._hosts[host or self.host].media[0]
        media.data, media.meta, media.slots = copy.deepcopy(self._contents)


class DatabaseImage:
    def __init__(self, cluster: SimCluster) -> None:
        self.store = cluster.records
        self._records = self.store.load()

    def restore(self) -> None:
        self.store.records.clear()
        self.store.records.update(copy.deepcopy(self._records))
        self.store.missing = False
        self.store.commits += 1
