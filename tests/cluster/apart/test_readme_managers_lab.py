"""After the README's commands on three hosts, the leader's power cut blocks no other host."""

import re
from pathlib import Path

import pytest

from tools.cluster.cluster import Cluster, Writer
from tools.cluster.hosts import MIB, Hosts
from tools.lab.guest import Disk
from tools.lab.lab import Lab
from vastskyd.model.api import views

pytestmark = pytest.mark.lab

README = Path(__file__).parents[3] / "README.md"
HOSTS = LEADER, HEAD, _ = ("host1", "host2", "host3")
# With the lab's dead_after_s, etcd's election and the lease take up to 40 s.
DECIDED_S = 100


def follow_readme(lab: Lab) -> None:
    """Runs the commands without a pause, with the lab's addresses and disks."""
    disk = lab[LEADER].run(["realpath", lab[LEADER].disk_link("d1")]).stdout.strip()
    token = ""
    for host, line in re.findall(r"^(host\d)# (.*?)(?: +#.*)?$", README.read_text(), re.M):
        command = re.sub(r"192\.0\.2\.\d+", lab[host].address("A"), line)
        for shown, real in (("vsky1-...", token), ("/dev/nvme0n1", disk), ("100G", "32M")):
            command = command.replace(shown, real)
        output = lab[host].run(["bash", "-c", command], 180).stdout
        if command.endswith("cluster token"):
            token = output.strip()


def test_writes_continue_without_the_leader(lab_template: None, debs: tuple[Path, ...]) -> None:
    with Lab() as lab:
        hosts = Hosts(lab, heads=HOSTS, stores=())
        lab.up({name: [Disk("d1", 256 * MIB)] for name in HOSTS}, debs, hosts.prepare)
        cluster = Cluster(lab, hosts)
        follow_readme(lab)
        # Legs go to the emptiest disks, so the leader gets one of the first or the second volume.
        for name in ("first", "second"):
            cluster.ctl(f"volume create {name} 32M", 180)
            if LEADER in cluster.stores_of(name):
                break
        assert LEADER in cluster.stores_of(name)
        cluster.ctl(f"volume attach {name} {HEAD}", 180)
        writer = Writer(lab[HEAD], f"/dev/vastsky/{name}", "readme").begin()
        assert cluster.await_managers() == LEADER
        assert not hosts.look(views.ClusterStatus, "Status").blocking_manager
        writer.goes_on()
        lab[LEADER].kill()
        writer.goes_on(limit_s=DECIDED_S)
        writer.end()
        writer.verify()
        assert hosts.ask(views.ClusterStatus, "status", HEAD, 90).manager != LEADER
