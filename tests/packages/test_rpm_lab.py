"""Installs, upgrades and removes the RPM packages on two Debian hosts. The tests run in order."""

import re
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from tests.packages.built import tool
from tests.samples import require_history
from tools.cluster.cluster import Cluster, Writer, enrol, eventually, is_settled
from tools.cluster.hosts import Hosts
from tools.lab.guest import Disk, Guest
from tools.lab.lab import Lab
from tools.releases import history
from vastskyd import __version__
from vastskyd.model.api import requests, views
from vastskyd.model.units import MIB

pytestmark = pytest.mark.lab

PREVIOUS = [version for version in history.RELEASES if version != __version__][-1]
HEAD, STORE = HOSTS = ("head1", "store1")
NAMES = "vastskyd vastsky-client python3-vastskyd"
LIMIT_S = 300
SETTINGS = "/etc/vastsky/vastskyd.toml"
# Debian's Python does not read the directory in which Fedora's finds .pth files.
LIKE_FEDORA = """
ln -sf bash /usr/bin/sh
site=/usr/lib/$(readlink /usr/bin/python3)/site-packages
mkdir "$site"
echo "import site; site.addsitedir('$site')" >/usr/lib/python3/dist-packages/fedora.pth
rpm --install /root/base/*.rpm
"""
REMAINS = """
find /usr /etc/systemd -iname '*vastsky*' -not -path '*vastsky-lab*'
"""


def for_hosts(rpms: tuple[Path, ...]) -> list[Path]:
    return [rpm for rpm in rpms if rpm.name.rsplit("-", 2)[0] in NAMES.split()]


def build_stand_in(work: Path, rpms: list[Path]) -> list[Path]:
    """It provides what dpkg has installed, so that rpm can check and order our packages."""
    required = tool("rpm", "--query", "--requires", "--package", *rpms)
    names = set(re.findall(r"^(?!rpmlib|.*vastsky)\(?(\S+)", required, re.M))
    spec = Path(__file__).with_name("fedora-stand-in.spec")
    tool("rpmbuild", "-bb", "-D", f"_topdir {work}", "-D", f"provided {' '.join(names)}", spec)
    return list(work.glob("RPMS/noarch/*.rpm"))


def sh(guest: Guest, script: str) -> str:
    done = guest.run(f"exec 2>&1; set -e; {script}", LIMIT_S, check=False)
    # rpm succeeds although a scriptlet after the installation has failed.
    if done.exit or done.timed_out or "scriptlet failed" in done.stdout:
        journal = guest.run("journalctl -n 60 --no-pager", LIMIT_S).stdout
        pytest.fail(f"{guest.name}: {script}\n{done.stdout}\n{journal}")
    return done.stdout.strip()


def state(guest: Guest, name: str, unit: str = "vastskyd") -> str:
    return sh(guest, f"systemctl show -P {name} '{unit}'")


@pytest.fixture(scope="module")
def cluster(rpms: tuple[Path, ...], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    require_history(PREVIOUS)
    old, new = for_hosts(history.packages(PREVIOUS, "rpm")), for_hosts(rpms)
    base = build_stand_in(tmp_path_factory.mktemp("rpm"), old + new)
    with Lab(packages=("rpm",)) as lab:
        hosts = Hosts(lab, (HEAD,), (STORE,))
        lab.up({name: [Disk("d1", 512 * MIB)] for name in HOSTS})
        for guest in lab.guests.values():
            hosts.prepare(guest)
            for directory, files in {"base": base, "old": old, "new": new}.items():
                for file in files:
                    guest.put(f"/root/{directory}/{file.name}", file.read_bytes())
            sh(guest, LIKE_FEDORA)
        yield Cluster(lab, hosts)


def test_a_new_installation_starts_and_is_removed(cluster: Cluster) -> None:
    guest = cluster[STORE]
    sh(guest, "modprobe -r dm-queue-length; rpm --install /root/new/*.rpm")
    try:
        assert state(guest, "UnitFileState") == "disabled"
        sh(guest, "ls -d /sys/module/dm_queue_length; python3 -Ic 'import vastskyd'")
        sh(guest, f"systemctl enable --now vastskyd; rpm --verify {NAMES}")
    finally:
        sh(guest, f"rpm --erase {NAMES}; rm -rf /var/lib/vastsky")
    assert sh(guest, REMAINS) == ""


def test_the_previous_release_attaches_a_volume(cluster: Cluster) -> None:
    hosts = cluster.hosts
    install = "rpm --install /root/old/*.rpm; systemctl enable --now vastskyd"
    hosts.each(lambda guest: sh(guest, install), HOSTS)
    sh(cluster[HEAD], f"vastskyctl cluster init {hosts.addresses(HEAD)}")
    token = hosts.ask(requests.Token, "cluster token").token
    sh(cluster[STORE], f"vastskyctl join {token} {hosts.addresses(STORE)}")
    cluster.online()
    for name in HOSTS:
        enrol(cluster[name], "d1")
    eventually("the disks are zeroed", lambda: all(map(is_settled, hosts.disks())), LIMIT_S)
    sh(cluster[HEAD], "vastskyctl volume create data 32M --copies 2 --attach")
    cluster.healthy("data")


def test_an_upgrade_during_writes_restarts_only_the_daemon(cluster: Cluster) -> None:
    writer = Writer(cluster[HEAD], "/dev/vastsky/data", "rpm").begin()
    try:
        writer.goes_on()
        export = state(cluster[STORE], "MainPID", "vastsky-export@*")
        for guest in (cluster[STORE], cluster[HEAD]):
            before = state(guest, "MainPID")
            sh(guest, f"echo '# edited' >>{SETTINGS}; rpm --upgrade /root/new/*.rpm")
            assert state(guest, "MainPID") not in (before, "0")
            sh(guest, f"grep -x '# edited' {SETTINGS}; python3 -Ic 'import vastskyd'")
            writer.goes_on()
            cluster.online()
            cluster.healthy("data")
    finally:
        writer.end()
    writer.verify()
    assert state(cluster[STORE], "MainPID", "vastsky-export@*") == export != ""
    nodes = cluster.hosts.ask(views.NodeList, "node list").nodes
    assert {node.version for node in nodes} == {__version__}


def test_a_key_is_stored_and_decrypted_after_a_restart(cluster: Cluster) -> None:
    head = cluster[HEAD]
    sh(head, "vastskyctl cluster key create >/run/key; vastskyctl cluster key load </run/key")
    sh(head, "systemctl restart vastskyd")
    cluster.online()
    sh(head, "vastskyctl volume create secret 32M --copies 2 --encrypt --attach")
    sh(head, "vastskyctl volume detach secret")


def test_a_file_system_is_frozen_for_a_snapshot(cluster: Cluster) -> None:
    head = cluster[HEAD]
    sh(head, "mkfs.ext4 -qF /dev/vastsky/data; mount /dev/vastsky/data /mnt")
    try:
        sh(head, "vastskyctl volume snapshot data first; touch /mnt/thawed")
    finally:
        sh(head, "umount /mnt")
    journal = sh(head, "journalctl --sync; journalctl --all -o cat")
    assert "fsfreeze --freeze" in journal
    assert "cannot freeze" not in journal


@pytest.mark.parametrize("name", HOSTS)
def test_a_refused_removal_keeps_all_packages(cluster: Cluster, name: str) -> None:
    refusal = cluster[name].run(f"! rpm --erase {NAMES} 2>&1", LIMIT_S).stdout
    assert "this host is in use by its cluster" in refusal
    sh(cluster[name], f"rpm --query {NAMES}; systemctl is-active vastskyd; vastskyctl volume list")


def test_removal_stops_the_daemon_and_keeps_its_state(cluster: Cluster) -> None:
    sh(cluster[HEAD], "vastskyctl volume detach data")
    for guest in (cluster[STORE], cluster[HEAD]):
        check = partial(guest.run, "/usr/libexec/vastskyd/refuse-removal", LIMIT_S)
        eventually(f"{guest.name} is not in use", check, 120)
        sh(guest, f"rpm --erase {NAMES}; ls /var/lib/vastsky/* {SETTINGS}.rpmsave")
        assert state(guest, "ActiveState") == "inactive"
        assert sh(guest, REMAINS) == ""
