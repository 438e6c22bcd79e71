"""Three managers over real etcd: the leader loses its power while a write needs a decision."""

import json

import pytest

from tests.cluster.apart.security_fixtures import has_other_ca, trusted
from tools.cluster.cluster import Cluster, Writer, eventually
from tools.cluster.deviations import Deviations
from tools.cluster.hosts import MANAGER

pytestmark = [pytest.mark.lab, pytest.mark.usefixtures("empty")]

DEVIATIONS = Deviations(one_manager="the test chooses the managers, and then returns to one")
OTHER = "head2"
THIRD = "store3"
# The hosts are emulated on two cores, where all takes some ten times as long. With the lab's
# dead_after_s, etcd's election and the lease take up to 40 s.
DECIDED_S = 100


def leader(cluster: Cluster) -> str:
    return json.loads(cluster[OTHER].run("vastskyctl status --json", 90).stdout)["manager"]


def test_a_write_goes_on_without_the_manager_that_led(cluster: Cluster) -> None:
    wanted = f"--manager {MANAGER} --manager {OTHER} --manager {THIRD}"
    with cluster.new_volume("held", 48, OTHER) as device:
        cluster.ctl(f"cluster set {wanted}", 400)
        writer = Writer(cluster[OTHER], device, "managers").begin()
        writer.goes_on()
        backup = "mkdir -p /var/backups && systemctl start vastsky-backup@var-backups.service"
        cluster[OTHER].run(f"{backup} && ls /var/backups/*.tar.gz", 120)
        cluster[MANAGER].run(f"{backup} && ls /var/backups/*.tar.gz", 120)
        (ca,) = trusted(cluster)
        cluster.ctl("cluster renew-ca --yes")
        eventually("all hosts trust the new CA alone", lambda: has_other_ca(cluster, ca), 600)
        writer.goes_on()
        store = next(name for name in cluster.stores_of("held") if name != THIRD)
        cluster[MANAGER].kill()
        cluster[store].kill()
        writer.goes_on(limit_s=DECIDED_S)
        eventually("another leads", lambda: leader(cluster) in (OTHER, THIRD), 30)
        for name in (MANAGER, store):
            cluster.power_on(name)
        cluster.online()
        active = "until systemctl is-active --quiet vastsky-etcd; do sleep 1; done"
        cluster[MANAGER].run(active, 120)
        restarts = cluster[MANAGER].run("systemctl show -P NRestarts vastsky-etcd", 30).stdout
        journal = cluster[MANAGER].run("journalctl -b -u vastsky-etcd", 60).stdout
        assert int(restarts) == 0, journal
        assert "243/CREDENTIALS" not in journal, "etcd started before its certificates existed"
        cluster.healthy("held")
        writer.end()
        writer.verify()
        assert leader(cluster) != MANAGER
        cluster[OTHER].run(f"vastskyctl cluster set --manager {MANAGER}", 300)
        assert leader(cluster) == MANAGER
        cluster.ctl("cluster token")  # needs the CA
        cluster.healthy("held")
