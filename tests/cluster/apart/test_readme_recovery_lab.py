"""The README's cluster is recovered on one host, and the other two return."""

import pytest

from tests.cluster.apart.readme_fixtures import (
    FIRST,
    FOLDER,
    HOSTS,
    LIMIT_S,
    VOLUME,
    administer,
    check_whole,
    mount,
    write_file,
)
from tools.cluster.cluster import Cluster, eventually
from tools.lab.guest import Guest
from vastskyd.model.api import views

pytestmark = pytest.mark.lab

RECOVER = "cluster recover --again"


def follower_with_a_leg(cluster: Cluster) -> Guest:
    """Returns a manager that has never led, and directs the test's queries to it."""
    cluster.healthy(VOLUME)
    cluster.hosts.manager = max(set(cluster.stores_of(VOLUME)) - {FIRST})
    return cluster[cluster.hosts.manager]


def recover(survivor: Guest) -> None:
    def suggests_recovery() -> bool:
        done = survivor.run("vastskyctl status", LIMIT_S, check=False)
        return RECOVER in " ".join((done.stdout + done.stderr).split())

    eventually("status suggests the recovery", suggests_recovery, 60)
    assert VOLUME in administer(survivor, f"{RECOVER} --dry-run")
    administer(survivor, f"{RECOVER} --allow-missing --yes")
    administer(survivor, f"volume attach {VOLUME} {survivor.name} --force")


@pytest.mark.parametrize("is_rebooted", [False, True], ids=["running", "rebooted"])
def test_lost_managers_join_the_recovered_cluster(readme: Cluster, is_rebooted: bool) -> None:
    survivor = follower_with_a_leg(readme)
    lost = set(HOSTS) - {survivor.name}
    files = write_file(readme[FIRST], "before")
    readme.hosts.each(lambda guest: guest.kill(), lost)
    if is_rebooted:
        readme.reboot(survivor.name)
    recover(survivor)
    assert mount(survivor) == files
    files = write_file(survivor, "after")
    administer(survivor, "cluster token")
    readme.hosts.each(lambda guest: readme.power_on(guest.name), lost)
    check_whole(readme, survivor, files)


def test_both_histories_survive_a_split_brain(readme: Cluster) -> None:
    """The administrator mistakes a partition for the loss of two hosts."""
    survivor = follower_with_a_leg(readme)
    files = write_file(readme[FIRST], "before")
    survivor.cut_silently("A")
    theirs = write_file(readme[FIRST], "theirs")
    recover(survivor)
    assert mount(survivor) == files
    ours = write_file(survivor, "ours")
    survivor.restore("A")

    def other_histories() -> list[str]:
        volumes = readme.hosts.look(views.VolumeList, "ListVolumes").volumes
        return [volume.name for volume in volumes if volume.name != VOLUME]

    (other,) = eventually("the other history is listed", other_histories, LIMIT_S)
    readme.await_managers(LIMIT_S)
    assert "split-brain" in {each.kind for each in readme.hosts.status().worst_problems}
    readme[FIRST].run(f"! mountpoint {FOLDER} || umount {FOLDER}", LIMIT_S)
    administer(survivor, f"volume attach {other} {survivor.name}")
    assert mount(survivor, f"/dev/vastsky/{other}", "/mnt") == theirs
    survivor.run("umount /mnt")
    administer(survivor, f"volume detach {other}")
    administer(survivor, f"volume delete {other} --yes")
    check_whole(readme, survivor, ours)
