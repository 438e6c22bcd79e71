"""A volume whose import is incomplete says so, and its contents are not passed on."""

import asyncio

from tests.sim import backups
from tests.sim.cluster import SimCluster
from vastskyd.model.api import requests
from vastskyd.model.cluster.labels import INCOMPLETE_IMPORT


@backups.simulated()
async def test_schedules_wait_until_a_rollback_restores_the_contents(cluster: SimCluster) -> None:
    target = await backups.prepare(cluster)
    await cluster.do(requests.CreateSnapshot(volume="v", name="s"))
    await cluster.ask(requests.SetLabels(volume="v", add=(INCOMPLETE_IMPORT,), remove=()))
    await cluster.ask(requests.SetSnapshotSchedule(volume="v", every_s=3600))
    await cluster.ask(requests.SetBackupSchedule(volume="v", every_s=3600))
    await asyncio.sleep(180)
    view = await cluster.volume("v")
    assert ([each.name for each in view.snapshots], list(target.backups)) == (["s"], [])
    assert view.message == "its import is incomplete"
    assert "the import into v is running or was interrupted" in (await cluster.status()).notes

    await cluster.detach()
    await cluster.ask(requests.RollBackVolume(volume="v", snapshot="s"))
    assert not (await cluster.volume("v")).labels
    await cluster.attach(head="n2")
    await cluster.until("it is backed up", 300, lambda: bool(target.backups))
    assert any(each.automatic for each in (await cluster.volume("v")).snapshots)
