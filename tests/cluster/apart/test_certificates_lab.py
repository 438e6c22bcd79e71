"""The CA of an encrypted cluster is replaced under a program that writes."""

import pytest

from tests.cluster.apart.security_fixtures import has_other_ca, trusted
from tools.cluster.cluster import Cluster, Writer, eventually

pytestmark = pytest.mark.lab

SERVERS = "systemctl show -P MainPID 'vastsky-export@*'"


def test_the_ca_is_replaced_under_writes(cluster: Cluster) -> None:
    (before,) = trusted(cluster)
    with cluster.new_volume("signed", 48, "head2") as device:
        servers = [cluster[name].run(SERVERS).stdout for name in ("store1", "store2")]
        writer = Writer(cluster["head2"], device, "renew").begin()
        writer.goes_on()
        cluster.ctl("cluster renew-ca --yes")
        eventually("all hosts trust the new CA alone", lambda: has_other_ca(cluster, before), 600)
        writer.goes_on()
        assert writer.stall() < 30
        assert [cluster[name].run(SERVERS).stdout for name in ("store1", "store2")] != servers
        cluster.healthy("signed")
        writer.end()
        writer.verify()
        # New connections are made with what the new one signed.
        cluster.ctl("volume detach signed", 90)
        cluster.ctl("volume attach signed head1", 90)
        writer.verify(cluster["head1"])
        cluster.healthy("signed")
