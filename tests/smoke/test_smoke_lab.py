"""The life of a volume on real kernels, from the built packages: the demo's steps, plus a snapshot,
a new volume, a failover and the return of both hosts. Nothing depends on how fast the guests are.
"""

import pytest

from tools.cluster.cluster import eventually
from tools.cluster.copies import compare_copies
from tools.demo.scenario import DEVICE, FOLDER, HOSTS, MANAGER, VOLUME, Options, Scenario
from tools.lab.lab import Lab

pytestmark = [pytest.mark.lab, pytest.mark.smoke]

NEW = "new"


@pytest.fixture
def scenario(lab_template, debs):
    with Lab() as lab:
        yield Scenario(lab, Options(debs, generous_timeouts=True))


def test_volume_survives_leader_and_head_power_cuts(scenario):
    scenario.start_hosts()
    scenario.create_cluster()
    scenario.create_volume()
    scenario.start_writer()
    snapshot(scenario)
    scenario.cut_power()
    scenario.rebuild()
    provision(scenario)
    boot(scenario, scenario.victim)
    verify_third_replicas(scenario)
    fail_over(scenario)
    boot(scenario, scenario.head)
    verify(scenario)
    delete(scenario)


def snapshot(scenario):
    scenario.narrator.step("Create a snapshot, then overwrite a file")
    scenario.type(scenario.head, f"echo before >{FOLDER}/file")
    scenario.type(MANAGER, f"vastskyctl volume snapshot {VOLUME} first")
    scenario.type(scenario.head, f"echo after | dd of={FOLDER}/file conv=notrunc,fsync")
    scenario.cluster.healthy(VOLUME)
    scenario.writer.goes_on()


def provision(scenario):
    scenario.narrator.step(f"Create a volume with the default replicas without {scenario.victim}")
    scenario.type(scenario.head, f"vastskyctl volume create {NEW} 8M --attach {scenario.head}")
    scenario.type(scenario.head, f"yes | head -c 4M | dd of=/dev/vastsky/{NEW} bs=1M conv=fsync")
    view = scenario.cluster.volume(NEW)
    assert (view.copies, len(view.segments[0].legs), view.health) == (3, 2, "degraded")


def verify_third_replicas(scenario):
    scenario.cluster.healthy(NEW)
    compare_copies(scenario.hosts, scenario.head, HOSTS, 3)
    scenario.type(scenario.head, f"vastskyctl volume detach {NEW}")
    scenario.type(scenario.head, f"vastskyctl volume delete {NEW} --yes")


def boot(scenario, name):
    scenario.narrator.step(f"Boot {name}")
    scenario.cluster.power_on(name)
    scenario.cluster.await_managers()
    scenario.cluster.healthy(VOLUME)


def fail_over(scenario):
    cluster = scenario.cluster
    scenario.narrator.step(f"Cut the power of the head; {MANAGER} takes over")
    # The head's replica is to be resynchronised when it returns, however long its boot takes.
    cluster.settings(rebuild_delay_s=3600)
    scenario.type(MANAGER, f"vastskyctl volume set {VOLUME} --standby {MANAGER}")
    scenario.writer.goes_on()
    scenario.hosts.manager = MANAGER
    cluster[scenario.head].kill()
    scenario.writer.lost_power()
    eventually("the standby has the volume", lambda: cluster.volume(VOLUME).head == MANAGER, 90)
    cluster.attached(VOLUME)
    scenario.type(MANAGER, f"mount {DEVICE} {FOLDER}")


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


def delete(scenario):
    hosts = scenario.hosts
    scenario.narrator.step("Delete the volume")
    scenario.type(MANAGER, f"vastskyctl volume detach {VOLUME}")
    scenario.type(MANAGER, f"vastskyctl volume delete {VOLUME} --yes")
    scenario.cluster.clean()
    eventually("all space is free", lambda: not hosts.status().used_bytes, 60)
    scenario.cluster.await_no_problems()
