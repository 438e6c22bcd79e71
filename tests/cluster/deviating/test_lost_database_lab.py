"""The only manager loses its database under a program that writes."""

import pytest

from tests.cluster.apart.security_fixtures import DATABASE, LOSSES, status, wait_for_all
from tools.cluster.cluster import Cluster, Writer, eventually
from tools.cluster.deviations import Deviations
from tools.cluster.hosts import MANAGER

pytestmark = pytest.mark.lab

DEVIATIONS = Deviations(one_manager="several managers have no such database")


def is_as_before(cluster: Cluster, stood: list[str]) -> bool:
    return cluster.hosts.leftovers("head2") == stood


def test_the_database_is_lost_under_writes(cluster: Cluster) -> None:
    manager = cluster[MANAGER]
    with cluster.new_volume("kept", 48, "head2") as device:
        writer = Writer(cluster["head2"], device, "recover").begin()
        writer.goes_on()
        stood = cluster.hosts.leftovers("head2")
        for how, loss in LOSSES.items():
            manager.run(f"systemctl kill --kill-whom=main -s KILL vastskyd; {loss}")
            eventually(
                f"its loss is told ({how})", lambda: "cluster recover" in status(cluster), 60
            )
            writer.goes_on()
            assert manager.run("vastskyctl volume list", check=False).exit != 0
            wait_for_all(cluster)
            cluster.ctl("cluster recover --yes", 90)
            cluster.online()
            cluster.healthy("kept")
            writer.goes_on()
            assert writer.stall() < 15, "the volume went on meanwhile"
            eventually("it stands as before", lambda: is_as_before(cluster, stood), 30)
        kept = manager.run(f"ls {DATABASE}.2*").stdout.split()
        assert len([name for name in kept if not name.endswith(("-wal", "-shm"))]) == 2
        writer.end()
        writer.verify()
        cluster.ctl("volume detach kept", 90)
        cluster.ctl("volume attach kept head1", 90)
        writer.verify(cluster["head1"])
        cluster.healthy("kept")
