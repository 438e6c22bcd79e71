"""The fault matrix: the leading manager. See docs/reference/failures.md."""

from functools import partial

import pytest

from tests.cluster.matrix import HEAD, row
from tools.cluster.cluster import Cluster, eventually
from tools.cluster.hosts import MANAGER
from tools.cluster.leaders import make_etcd_leader

pytestmark = [pytest.mark.lab, pytest.mark.usefixtures("rows")]

HOUR_S = 3600


def test_manager_killed(cluster: Cluster) -> None:
    """Again and again while volumes are made and deleted: nothing of it is left half done."""
    with row(cluster, "manager-killed", "two", "three") as it:
        before = cluster.leftovers()
        for number in range(3):
            cluster[MANAGER].run("vastskyctl volume create brief 16M --no-wait", 60, check=False)
            it.strike(lambda: cluster.kill_daemon(MANAGER))
            eventually(
                f"it is deleted, round {number}",
                lambda: (
                    cluster[MANAGER].run("vastskyctl volume list --json", 60).stdout.find('"brief"')
                    < 0
                    or cluster.ctl("volume delete brief --yes").exit == 0
                ),
                60,
            )
        it.goes_on()
        cluster.clean(besides=before)


def test_leader_and_storage_host(cluster: Cluster) -> None:
    """Two copies wait for the next leader's commit, but not for either host."""
    make_etcd_leader(cluster, MANAGER)
    with row(cluster, "leader-and-storage-host", "two", "three") as it:
        victims = (MANAGER, cluster.stores_of("two")[0])
        it.strike(*(cluster[name].kill for name in victims))
        it.goes_on()
        assert cluster.hosts.on(HEAD).status().manager != MANAGER
        cluster.hosts.each(lambda guest: cluster.power_on(guest.name), victims)
        cluster.await_managers()


def test_manager_clock_jumps(cluster: Cluster) -> None:
    with row(cluster, "manager-clock-jumps", "two") as it:
        for jump_s in (HOUR_S, -2 * HOUR_S, HOUR_S):
            it.strike(partial(jump, cluster, jump_s))
            it.goes_on(10)
            if jump_s < 0:
                it.says(status=["the time on .* differs"], noticed_after_s=30)
        it.mended()
        cluster.kill_daemon(HEAD)
        cluster.online()
        it.goes_on()


def jump(cluster: Cluster, seconds: int) -> None:
    now_s = float(cluster[MANAGER].run("date +%s.%N").stdout)
    cluster[MANAGER].set_clock(now_s + seconds)
