"""Tests what a recovery says about old records and missing hosts."""

from msgspec.structs import replace

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.majorities import power_cut, preview, three_hosts, written
from tests.sim.fixtures.recovery import lose, says_so
from tests.sim.shapes import all_roles, simulated
from vastskyd.manager.state.cluster_state import Transaction
from vastskyd.manager.state.services import start_command
from vastskyd.model.api import requests
from vastskyd.model.cluster.backups import BackupPlan, BackupSchedule
from vastskyd.model.protocol.certificates import DAY_S
from vastskyd.simulator.store import MemoryStore

on_two_hosts = simulated(lambda: SimCluster(1, all_roles(2, disks=1)))


@simulated(three_hosts)
async def test_preview_shows_the_age_of_the_copy(cluster):
    await written(cluster, "n1")
    assert not (await cluster.ask(requests.ShowRecovery(again=True))).warnings
    power_cut(cluster, "n1", "n2")
    cluster.world.hosts["n3"].skew_s += 180.5 * DAY_S
    assert "(180 d ago): any later backup targets" in (await preview(cluster, "n3")).warnings[-1]


@on_two_hosts
async def test_restore_names_what_its_backup_cannot_supply(cluster):
    await cluster.create("v")
    records, store = Transaction(cluster.state()), cluster.world.stores["n1"]
    plan = BackupPlan(target="nas", schedule=BackupSchedule(every_s=DAY_S, first_s=0.0, due_s=0.0))
    records.put(replace(records.volume("v"), id="0" * 32, name="w", segments=(), backups=(plan,)))
    backup = MemoryStore(store.load())
    backup.commit(records.puts(), ())
    await lose(cluster)
    power_cut(cluster, "n2")
    cluster.world.kill_daemon("n1")
    store.restored = backup.load()
    await cluster.until("the manager is in recovery mode", 20, lambda: says_so(cluster))
    view = await preview(cluster, "n1")
    assert "the last event in the backup is from" in view.warnings[-1]
    assert "volume w is missing; if it returns, schedule its backups again" in view.notes
    await cluster.ask(requests.FinishRecovery(without_missing=True))
    assert "`vastskyctl join TOKEN --replace`" in str((await cluster.status()).problems)
    served = replace(cluster.state_of("v"), standby=("n2", "n1"))
    assert start_command(cluster.state(), served) == "`vastskyctl volume attach v n1`"
