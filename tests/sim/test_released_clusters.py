"""This release starts on the database and the disk metadata of each earlier one, as after an
offline upgrade. The samples have no volume data; tests/cluster/releases upgrades that."""

import asyncio
from contextlib import closing
from pathlib import Path

import pytest

from tests.samples import sample
from tests.sim.cluster import SimCluster
from tests.sim.served import WITH_UNITS
from tools.releases.history import RELEASES
from tools.releases.samples.text import unpack_directory
from vastskyd.manager.state.cluster_state import load
from vastskyd.model.api import requests
from vastskyd.model.protocol.levels import LEVEL
from vastskyd.model.units import MIB
from vastskyd.simulator import loop
from vastskyd.store.sqlite import SqliteStore


class ReleasedCluster(SimCluster):
    """Has the hosts, records and disk metadata of a sample's state directory."""

    def __init__(self, state: Path) -> None:
        self._state = state
        with closing(SqliteStore(state / "manager.db")) as store:
            self._rows, self.released = tuple(store.rows()), load(store.load())
        nodes, disks = self.released.nodes, state / "disks"
        shape = {n: (nodes[n].roles, len([*disks.glob(f"{n}-*.0")])) for n in sorted(nodes)}
        (disk_bytes,) = {each.size_bytes for each in self.released.disks.values()}
        # The sample's own seed would draw its ids and idempotency keys again.
        super().__init__(2, shape, disk_bytes=disk_bytes, tuning=WITH_UNITS)

    def _write_records(self, *arguments: object) -> None:
        super()._write_records(*arguments)
        self.records.records.clear()
        self.records.commit(self._rows, ())
        for host in self.world.hosts.values():
            for disk in host.media:
                paths = sorted((self._state / "disks").glob(f"{disk.serial}.*"))
                disk.slots = [path.read_bytes() for path in paths]


@pytest.mark.parametrize("version", RELEASES)
def test_the_cluster_of_a_release_starts(version: str, tmp_path: Path) -> None:
    async def main() -> None:
        cluster = ReleasedCluster(tmp_path)
        before = cluster.released
        await asyncio.sleep(20)
        after, status = cluster.state(), await cluster.status()
        assert status.nodes_online == len(before.nodes)
        assert {each.level for each in after.nodes.values()} == {LEVEL}
        disks = (await cluster.ask(requests.ListDisks())).disks
        assert {d.id: d.state for d in disks if d.id} == dict.fromkeys(before.disks, "online")
        # A restore fails, because its backup target does not exist here.
        kept = {each.id for each in before.volumes.values() if not each.restoring}
        assert kept <= after.volumes.keys()
        for volume in map(before.volumes.get, kept):
            snapshots = after.volumes[volume.id].pool.snapshots if volume.pool else ()
            named = {each.name for each in volume.pool.snapshots} if volume.pool else set()
            assert named <= {each.name for each in snapshots}, volume.name
        legs = {leg.extent for volume, _, leg in before.legs() if volume.id in kept}
        assert legs & before.extents.keys() <= after.extents.keys()
        await cluster.do(requests.CreateVolume(name="after", size_bytes=8 * MIB, copies=2))
        await cluster.attach("after", cluster.heads[0])
        assert await cluster.checker.write(cluster.heads[0], "after", 0)
        cluster.world.check()

    unpack_directory(sample(version, "state"), tmp_path)
    loop.run(main(), 3600)
