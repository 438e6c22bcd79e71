"""Moves the leadership to a given manager, so that a test knows whom a fault hits."""

from tools.cluster.cluster import Cluster, eventually

# Only etcd's leader accepts a transfer.
_TRANSFER = """\
import sys
from vastskyd.store.etcd.gateway import Gateway
from vastskyd.store.etcd.members import SOCKET
call = Gateway(SOCKET).call
status = call("maintenance/status", {})
ids = {each["name"]: each["ID"] for each in call("cluster/member/list", {})["members"]}
if status["leader"] == ids[sys.argv[1]]:
    print("leads")
elif status["leader"] == status["header"]["member_id"]:
    call("maintenance/transfer-leadership", {"targetID": ids[sys.argv[1]]}, 30)
"""


def make_leader(cluster: Cluster, name: str) -> None:
    """Stops the other managers' daemons until this one leads. Their etcd members keep voting."""

    def leader() -> str:
        return cluster.hosts.on(name).status().manager

    if eventually("a manager leads", leader, 120) == name:
        return
    others = set(cluster.hosts.managers) - {name}
    cluster.hosts.each(lambda guest: guest.run("systemctl stop vastskyd", 120), others)
    try:
        eventually(f"{name} leads", lambda: leader() == name, 120)
    finally:
        cluster.hosts.each(lambda guest: guest.run("systemctl start vastskyd", 180), others)
    cluster.online()


def make_etcd_leader(cluster: Cluster, name: str) -> None:
    """Makes the host's member lead etcd, whose election is independent of that of the managers."""

    def leads() -> bool:
        command = ["python3", "-c", _TRANSFER, name]
        return any(cluster[each].run(command, 60).stdout for each in cluster.hosts.managers)

    eventually(f"{name} leads etcd", leads, 60)
