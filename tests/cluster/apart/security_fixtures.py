"""Inspects certificates and encrypted volumes in guests."""

import json

from tools.cluster.cluster import Cluster, eventually
from tools.cluster.hosts import MANAGER

TLS = "/var/lib/vastsky/tls"
DATABASE = "/var/lib/vastsky/manager.db"
LOSSES = {
    # Its log goes too: the newest of all pages may stand there, and the file be whole by it.
    "empty": f"rm -f {DATABASE}-*; truncate -s 0 {DATABASE}",
    "garbage": f"rm -f {DATABASE}-*; dd if=/dev/urandom of={DATABASE} bs=64k count=4 status=none",
}


def trusted(cluster: Cluster) -> set[str]:
    """What all hosts trust, each as one text."""
    return {cluster[name].run(f"cat {TLS}/ca-cert.pem").stdout for name in cluster.all}


def has_other_ca(cluster: Cluster, before: str) -> bool:
    """Whether all hosts trust another CA than before, and only that one."""
    now = trusted(cluster)
    return len(now) == 1 and before not in now and "".join(now).count("BEGIN CERTIFICATE") == 1


def status(cluster: Cluster) -> str:
    return cluster[MANAGER].run("vastskyctl status", check=False).stdout


def wait_for_all(cluster: Cluster) -> None:
    """All hosts have spoken, and have had their time to."""

    def heard() -> bool:
        said = json.loads(cluster.ctl("cluster recover --dry-run --json").stdout)
        return len(said["nodes"]) == len(cluster.all) and not said["missing"]

    eventually("all hosts have spoken", heard, 120)
