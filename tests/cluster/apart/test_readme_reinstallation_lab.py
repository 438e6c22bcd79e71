"""The README's cluster loses system disks, and is founded again from its data disks."""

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
from tests.cluster.apart.security_fixtures import has_other_ca, trusted
from tools.cluster.cluster import Cluster, Writer
from tools.cluster.hosts import MIB

pytestmark = pytest.mark.lab


def found_again(cluster: Cluster, founder: str) -> None:
    guest = cluster[founder]
    administer(guest, f"cluster init --from-disks --address {guest.address()}")
    token = guest.run("vastskyctl cluster token", LIMIT_S).stdout.strip()
    for name in sorted(set(HOSTS) - {founder}):
        administer(cluster[name], f"join {token} --address {cluster[name].address()}")
    administer(guest, "cluster recover --yes")


def test_all_hosts_are_reinstalled(readme: Cluster) -> None:
    head, (ca,) = readme[FIRST], trusted(readme)
    files = write_file(head, "before")
    readme.lab.reinstall(HOSTS, readme.hosts.prepare_with_defaults)
    assert "cluster init --from-disks" in administer(head, "status", succeeds=False)
    found_again(readme, FIRST)
    administer(head, f"volume attach {VOLUME}")
    assert mount(head) == files
    check_whole(readme, head, write_file(head, "after"))
    assert has_other_ca(readme, ca)


def test_the_only_manager_is_reinstalled_under_a_mounted_volume(readme: Cluster) -> None:
    """The running export servers must accept the new CA, which a second attach shows."""
    head = readme[FIRST]
    manager = HOSTS[-1]
    administer(head, f"cluster set --manager {manager}")
    files = write_file(head, "before")
    writer = Writer(head, f"{FOLDER}/blocks", "reinstalled", 8 * MIB).begin()
    writer.goes_on()
    readme.lab.reinstall([manager], readme.hosts.prepare_with_defaults)
    found_again(readme, manager)
    writer.goes_on()
    writer.end()
    head.run(f"umount {FOLDER}", LIMIT_S)
    administer(head, f"volume detach {VOLUME}")
    administer(head, f"volume attach {VOLUME}")
    assert mount(head) == files
    writer.verify()
    check_whole(readme, head, files)
