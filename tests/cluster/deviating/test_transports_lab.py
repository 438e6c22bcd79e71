"""Volumes that change their transport, and lose a storage host, while a program writes."""

import pytest

from tools.cluster.cluster import Cluster, Writer, eventually
from tools.cluster.copies import compare_copies
from tools.cluster.deviations import OTHER_TRANSPORTS

pytestmark = [pytest.mark.lab, pytest.mark.usefixtures("empty")]

DEVIATIONS = OTHER_TRANSPORTS
HEAD = "head2"
# Each prints a line for a connection.
CONNECTIONS = {
    "iscsi": "ls /sys/class/iscsi_session 2>/dev/null",
    "nvme": "grep -hs vastsky:extent /sys/class/nvme/*/subsysnqn",
    "nbd": "grep -hs . /sys/block/nbd*/backend",
}


def reached_by(cluster: Cluster, transport: str) -> bool:
    """Whether both legs are, and neither any more by another transport."""
    found = {
        name: len(cluster[HEAD].run(f"{command} || true").stdout.splitlines())
        for name, command in CONNECTIONS.items()
    }
    return found == dict.fromkeys(CONNECTIONS, 0) | {transport: 2}


@pytest.mark.parametrize("there", ["nvme", "iscsi"])
def test_a_volume_changes_its_transport_while_it_is_written_to(
    cluster: Cluster, there: str
) -> None:
    with cluster.new_volume("moving", 64, HEAD) as device:
        writer = Writer(cluster[HEAD], device, "moving").begin()
        writer.goes_on()
        for transport in (there, "nbd"):
            cluster.ctl(f"volume set moving --transport {transport}")
            eventually(
                f"it is reached by {transport}", lambda by=transport: reached_by(cluster, by), 90
            )
            cluster.healthy("moving")
            writer.goes_on()
        print(writer.end())
        writer.verify()
        compare_copies(cluster.hosts, HEAD, cluster.hosts.stores, 2)


@pytest.mark.parametrize("transport", ["iscsi", "nvme"])
def test_volumes_outlast_the_loss_of_a_storage_host(cluster: Cluster, transport: str) -> None:
    with cluster.new_volume("served", 64, HEAD) as device:
        cluster.ctl(f"volume set served --transport {transport}")
        eventually(f"it is reached by {transport}", lambda: reached_by(cluster, transport), 90)
        writer = Writer(cluster[HEAD], device, "served").begin()
        writer.goes_on()
        victim = cluster.stores_of("served")[0]
        cluster[victim].kill()
        writer.goes_on()
        cluster.power_on(victim)
        cluster.healthy("served")
        print(writer.end())
        writer.verify()
        compare_copies(cluster.hosts, HEAD, cluster.hosts.stores, 2)
