"""Hosts of the last release are upgraded one after the other, while a program writes."""

from pathlib import Path

import pytest

from tools.cluster.cluster import Cluster, Writer, eventually
from tools.cluster.copies import compare_copies

pytestmark = [pytest.mark.lab, pytest.mark.long]

ORDER = ("store1", "head1", "store2")


def test_a_cluster_is_upgraded_host_by_host(cluster: Cluster, debs: tuple[Path, ...]) -> None:
    with cluster.new_volume("data", 32, "head1") as device:
        writer = Writer(cluster["head1"], device, "upgrade").begin()
        writer.goes_on()
        for host in ORDER:
            cluster.lab.install(debs, [host])
            writer.goes_on()
            cluster.online()
            cluster.healthy("data")
            if host == "head1":  # the manager's
                assert "0.2.0 on store2" in cluster["head1"].run("vastskyctl status").stdout
            # Hosts of both releases are asked, and what one says the other reads.
            for name in cluster.all:
                cluster[name].run("vastskyctl status && vastskyctl volume list --json", 60)
        assert "0.2.0" not in cluster["head1"].run("vastskyctl status").stdout
        # A storage host is lost: its leg is given up, connected again and filled.
        cluster["store1"].kill()
        writer.goes_on()
        cluster.power_on("store1")
        cluster.online()
        cluster.healthy("data")
        writer.end()
        writer.verify()
        eventually("one path each", lambda: cluster.paths("head1") == 2, 60)
        compare_copies(cluster.hosts, "head1", cluster.hosts.stores, 2)
