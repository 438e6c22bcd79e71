"""The life of a volume on real kernels, from the built packages: the demo's steps, plus a snapshot,
a failover and the return of both hosts. Nothing here depends on how fast the guests are."""

import pytest

from tools.cluster.cluster import eventually
from tools.demo.scenario import DEVICE, FOLDER, MANAGER, VOLUME, Options, Scenario
from tools.lab.lab import Lab
from vastskyd.model.api import views

pytestmark = [pytest.mark.lab, pytest.mark.smoke]


@pytest.fixture
def scenario(lab_template, debs):
    with Lab() as lab:
        yield Scenario(lab, Options(debs, generous_timeouts=True, one_manager=True))


def test_volume_survives_storage_and_head_power_cuts(scenario):
    scenario.start_hosts()
    scenario.create_cluster()
    free = scenario.hosts.free()
    scenario.create_volume()
    scenario.start_writer()
    snapshot(scenario)
    scenario.cut_power()
    scenario.rebuild()
    fail_over(scenario)
    verify(scenario)
    delete(scenario, free)


def snapshot(scenario):
    scenario.narrator.step("Create a snapshot, then overwrite a file")
    scenario.type(scenario.head, f"echo before >{FOLDER}/file")
    scenario.type(MANAGER, f"vastskyctl volume snapshot {VOLUME} first")
    scenario.type(scenario.head, f"echo after | dd of={FOLDER}/file conv=notrunc,fsync")
    scenario.cluster.healthy(VOLUME)
    scenario.writer.goes_on()


def fail_over(scenario):
    cluster = scenario.cluster
    scenario.narrator.step(f"Cut the power of the head; {MANAGER} takes over")
    # The head's replica is to be resynchronised when it returns, however long its boot takes.
    cluster.settings(rebuild_delay_s=3600)
    scenario.type(MANAGER, f"vastskyctl volume set {VOLUME} --standby {MANAGER}")
    scenario.writer.goes_on()
    cluster[scenario.head].kill()
    scenario.writer.lost_power()
    eventually("the standby has the volume", lambda: cluster.volume(VOLUME).head == MANAGER, 90)
    cluster.attached(VOLUME)
    scenario.type(MANAGER, f"mount {DEVICE} {FOLDER}")
    scenario.narrator.step("Boot both hosts")
    scenario.hosts.each(
        lambda guest: cluster.power_on(guest.name), [scenario.head, scenario.victim]
    )
    cluster.online()
    cluster.healthy(VOLUME)


def verify(scenario):
    head = scenario.cluster[MANAGER]
    scenario.narrator.step("Verify the volume, the snapshot and the replicas")
    scenario.writer.verify(head)
    assert head.run(f"head -n 1 {FOLDER}/file").stdout == "after\n"
    scenario.type(MANAGER, f"umount {FOLDER} && e2fsck -fn {DEVICE}")
    scenario.type(MANAGER, f"vastskyctl volume attach {VOLUME}@first")
    assert head.run(f"debugfs -R 'cat file' {DEVICE}@first").stdout == "before\n"
    scenario.type(MANAGER, f"vastskyctl volume detach {VOLUME}@first")
    scenario.verify_replicas(MANAGER)


def delete(scenario, free):
    hosts = scenario.hosts
    scenario.narrator.step("Delete the volume")
    scenario.type(MANAGER, f"vastskyctl volume detach {VOLUME}")
    scenario.type(MANAGER, f"vastskyctl volume delete {VOLUME} --yes")
    scenario.cluster.clean()
    eventually("all space is free", lambda: hosts.free() == free, 60)
    eventually("status is ok", lambda: not hosts.look(views.ClusterStatus, "Status").problems, 60)
