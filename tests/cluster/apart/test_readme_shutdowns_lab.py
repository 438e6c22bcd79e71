"""The README's hosts shut down with volumes whose users systemd does not order after vastskyd."""

import time
from itertools import cycle

import pytest

from tests.cluster.apart.readme_fixtures import (
    DEVICE,
    FIRST,
    HOSTS,
    LIMIT_S,
    VOLUME,
    readme_with_plain_mount,
)
from tools.cluster.cluster import eventually
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab

SIGNALS_APART_S = 2
PERSISTENT_JOURNAL = (
    "sed -i s/volatile/persistent/ /etc/systemd/journald.conf.d/lab.conf"
    " && systemctl restart systemd-journald && journalctl --flush"
)
# Stray processes belong to the lab's agent, which systemd does not stop.
STACK = """\
set -e
stray() { setsid -f "$@" </dev/null >/dev/null 2>&1; }
dmsetup create upper --table "0 $(blockdev --getsz /dev/vastsky/stack) linear /dev/vastsky/stack 0"
mkfs.ext4 -q /dev/mapper/upper && mount -m /dev/mapper/upper '/mnt/a $b'
cd '/mnt/a $b'
dd if=/dev/zero of=swap bs=1M count=1 && chmod 600 swap && mkswap swap && swapon swap
mkfs.ext4 -q image 8M && mount -m -o loop image /mnt/loop && echo nested >/mnt/loop/file
mount -m -t tmpfs none below
stray sh -c 'trap "sleep 3 && echo stray >file; exit" TERM; while :; do sleep 9 & wait; done'
cd / && mkfs.ext4 -q /dev/vastsky/private
stray unshare -m sh -c 'mount /dev/vastsky/private /opt; echo private | tee /opt/file >/run/ready
    exec sleep 999'
"""


@pytest.fixture(scope="module")
def site(lab_template, debs):
    with Lab() as lab:
        cluster = readme_with_plain_mount(lab, debs, disk_mib=1024)
        lab[FIRST].run("umount /srv")
        cluster.ctl(f"volume set {VOLUME} --copies 2", LIMIT_S)  # leaves a head without a leg
        lab.each(lambda guest: guest.run(PERSISTENT_JOURNAL), HOSTS)
        yield cluster


def power_cycle(site, hosts):
    """Returns how long the shutdown took."""
    began_s = time.monotonic()
    site.lab.each(lambda guest: guest.shutdown(LIMIT_S), hosts)
    took_s = time.monotonic() - began_s
    boot(site, hosts)
    print(f"the shutdown of {', '.join(hosts)} took {took_s:.0f} s")
    return took_s


def boot(site, hosts):
    site.lab.each(lambda guest: site.power_on(guest.name), hosts)
    for host in hosts:
        last = "journalctl -q -b -1 -n 40 -u vastskyd -u vastsky-let-go -u vastsky-lab-net"
        print(site[host].run(f"journalctl --flush; {last}", check=False).stdout)
    site.await_managers(LIMIT_S)
    site.await_no_problems(LIMIT_S)


def read_unmounted(guest, device, path="file"):
    """Returns a file's text, if its file system was unmounted cleanly."""
    eventually(f"{device} is back", lambda: guest.run(f"test -e {device}"), LIMIT_S)
    features = guest.run(f"dumpe2fs -h {device} | grep has_journal").stdout
    assert "needs_recovery" not in features
    return guest.run(f"debugfs -R 'cat {path}' {device}").stdout.strip()


def attach_without_local_leg(site):
    view = site.volume(VOLUME)
    (head,) = set(HOSTS) - {leg.node for leg in view.segments[0].legs}
    if view.head != head:
        site.ctl(f"volume detach {VOLUME}", LIMIT_S)
        site.ctl(f"volume attach {VOLUME} {head}", LIMIT_S)
    return site[head]


def start_slow_unit(guest, stop):
    guest.put("/run/stop", stop.encode())
    guest.run("systemd-run -p TimeoutStopSec=200 -p 'ExecStop=/bin/sh /run/stop' sleep infinity")


@pytest.mark.parametrize("daemon", ["running", "stopped"])
def test_a_mount_without_netdev_keeps_an_unflushed_file(site, daemon):
    head = attach_without_local_leg(site)
    if daemon == "stopped":
        head.run("systemctl stop vastskyd", 60)
    head.run(f"mount {DEVICE} /srv && echo {daemon} >/srv/file")
    assert "needs_recovery" in head.run(f"dumpe2fs -h {DEVICE}").stdout
    assert power_cycle(site, [head.name]) < 60
    assert read_unmounted(head, DEVICE) == daemon


def test_stacked_devices_and_stray_processes_are_closed(site):
    head = site[HOSTS[1]]
    for name in ("stack", "private"):
        site.ctl(f"volume create {name} 24M --attach {head.name}", LIMIT_S)
    head.run(STACK, LIMIT_S)
    eventually("the private mount exists", lambda: head.run("test -e /run/ready"), 30)
    assert power_cycle(site, [head.name]) < 90
    assert read_unmounted(head, "/dev/vastsky/stack") == "stray"
    assert read_unmounted(head, "/dev/vastsky/private") == "private"
    head.run("debugfs -R 'dump image /tmp/image' /dev/vastsky/stack")
    assert read_unmounted(head, "/tmp/image") == "nested"


def test_a_slow_program_keeps_its_last_writes_when_all_hosts_power_off(site):
    head, thin = attach_without_local_leg(site), "/dev/vastsky/thin"
    site.ctl(f"volume create thin 256M --thin --attach {head.name}", LIMIT_S)
    segments = len(site.volume("thin").segments)
    head.run(f"mount {DEVICE} /srv")
    data = "yes | head -c 100M"
    start_slow_unit(head, f"exec 3>{thin}; sleep 60; {data} >&3; echo last >/srv/file")
    assert power_cycle(site, HOSTS) > 60
    assert read_unmounted(head, DEVICE) == "last"
    site.attached("thin", LIMIT_S)
    head.run(f"{data} | cmp -n 100M - {thin}", LIMIT_S)
    assert len(site.volume("thin").segments) > segments


def find_head(site, name, hosts):
    def search():
        tests = {
            each: site[each].run(f"test -b /dev/vastsky/{name}", check=False) for each in hosts
        }
        return next((each for each, test in tests.items() if test.exit == 0), None)

    return site[eventually(f"{name} runs on one of {hosts}", search, LIMIT_S)]


def test_two_hosts_start_all_volumes_after_a_shutdown_on_a_ups(site):
    """The files reach the disks only with the unmount. The missing host shares a volume with the
    first one to power off."""
    names = [f"ups-{number}" for number in range(2 * len(HOSTS))]
    for name, head in zip(names, cycle(HOSTS)):
        site.ctl(f"volume create {name} 16M --standby any --attach {head}", LIMIT_S)
        device, folder = f"/dev/vastsky/{name}", f"/mnt/{name}"
        site[head].run(f"mkfs.ext4 -q {device} && mount -m -o _netdev {device} {folder}", LIMIT_S)
    first, late, _ = (leg.node for leg in site.volume(names[0]).segments[0].legs)
    others = [host for host in HOSTS if host != late]
    order = sorted(HOSTS, key=lambda host: host != first)

    def signal(guest):
        time.sleep(SIGNALS_APART_S * order.index(guest.name))
        guest.shutdown(LIMIT_S)

    site.lab.run("for folder in /mnt/ups-*; do basename $folder >$folder/file; done")
    site.lab.each(signal, HOSTS)
    site.lab.each(lambda guest: site.power_on(guest.name), others)
    for name in names:
        head, device = find_head(site, name, others), f"/dev/vastsky/{name}"
        assert read_unmounted(head, device) == name
        write = f"echo without {late} >/mnt/later/file"
        head.run(f"mount -m {device} /mnt/later && {write} && umount /mnt/later", LIMIT_S)
    boot(site, [late])
    for name in names:
        head = site[site.volume(name).head]
        assert read_unmounted(head, f"/dev/vastsky/{name}") == f"without {late}"
        assert "no difference" in site.ctl(f"volume scrub {name} --json", LIMIT_S).stdout


def test_a_shared_volume_migrates_during_a_shutdown_that_is_then_cancelled(site):
    source, target = site[HOSTS[2]], site[FIRST]
    site.ctl(f"volume create disk 8M --shared --attach {source.name}", LIMIT_S)
    source.run("echo guest | dd of=/dev/vastsky/disk conv=fsync")
    site.ctl(f"volume create kept 8M --attach {source.name}", LIMIT_S)
    source.run("mkfs.ext4 -q /dev/vastsky/kept && mount /dev/vastsky/kept /opt")
    guests = "-p TimeoutStopSec=600 -p 'ExecStop=/bin/sleep 600'"
    source.run(f"systemd-run -u guests {guests} sleep infinity && systemctl --no-block poweroff")

    def is_in_maintenance():
        return "maintenance" in site.ctl(f"node show {source.name}").stdout.lower()

    eventually("the shutdown has begun", is_in_maintenance, 60)
    site.ctl(f"volume attach disk {target.name} --also", LIMIT_S)
    assert target.run("head -n 1 /dev/vastsky/disk").stdout == "guest\n"
    site.ctl(f"volume detach disk --from {source.name}", LIMIT_S)
    eventually("its head follows", lambda: site.volume("disk").head == target.name, LIMIT_S)
    source.run("systemctl cancel")
    eventually("the maintenance ends", lambda: not is_in_maintenance(), 90)
    eventually("it is armed again", lambda: source.run("systemctl is-active vastsky-shutdown"), 60)
    source.run("mountpoint /opt && touch /opt/file && sync -f /opt")
    site.await_no_problems(LIMIT_S)
