"""Receives uevents through libudev. A network namespace excludes the test host's own events."""

import subprocess
import sys

import pytest

# The udev header is monitor_netlink_header in systemd's device-monitor.c. The kernel broadcasts a
# message that it receives to the sender's namespace (uevent_net_rcv_skb, lib/kobject_uevent.c).
_PROGRAM = """
import os, select, socket, struct
from vastskyd.udev.uevents import Uevents

def readable(uevents, timeout=20):
    return bool(select.select(uevents.filenos(), [], [], timeout)[0])

sender = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, 15)
sender.bind((0, 0))

def properties(name, subsystem, more):
    text = f"ACTION=add|DEVPATH=/devices/virtual/{subsystem}/{name}|SUBSYSTEM={subsystem}|{more}"
    return text.replace("|", "\\0").encode("latin-1")

def from_udev(name, subsystem="block", more=""):
    body = properties(name, subsystem, more + "SEQNUM=1|")
    murmur_hash = 0xF0031DB7 if subsystem == "block" else 1
    header = b"libudev\\0" + struct.pack(">I", 0xFEEDCAFE) + struct.pack("=III", 40, 40, len(body))
    sender.sendto(header + struct.pack(">IIII", murmur_hash, 0, 0, 0) + body, (0, 2))

def from_kernel(name, subsystem="block"):
    body = f"add@/devices/virtual/{subsystem}/{name}\\0".encode() + properties(name, subsystem, "")
    sender.sendto(struct.pack("=IHHII", 16 + len(body), 16, 1, 0, 0) + body, (0, 0))

def listen(**arguments):
    uevents = Uevents(**arguments)
    uevents.disks_changed = False
    return uevents
"""
# libudev subscribes to udev's events only if udev appears to be running.
_WITH_UDEV = 'mount -t tmpfs none /run && mkdir /run/udev && : >/run/udev/control && exec "$@"'


def in_namespace(program: str, *, privileged: bool = True) -> None:
    command = ["unshare", "--map-root-user", "--net", "--mount", "sh", "-c", _WITH_UDEV, "sh"]
    if not privileged:
        command += ["setpriv", "--inh-caps=-all", "--bounding-set=-all"]
    probe = subprocess.run([*command, "true"], capture_output=True, check=False, timeout=20)
    if probe.returncode:
        pytest.skip(f"needs its own namespaces: {probe.stderr.decode()}")
    done = subprocess.run(
        [*command, sys.executable, "-c", _PROGRAM + program],
        stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("send", ["from_kernel", "from_udev"])
def test_only_block_device_events_are_reported(send: str) -> None:
    in_namespace(f"""
uevents = listen()
assert uevents.take() is False
{send}("null", "mem")
assert uevents.take() is False and not uevents.disks_changed
{send}("null", "mem"); {send}("sdb"); {send}("null", "mem")
assert readable(uevents) and uevents.take() is True and uevents.disks_changed
assert uevents.take() is False
""")


def test_only_foreign_devices_cause_a_disk_scan() -> None:
    in_namespace("""
uevents = listen()
from_kernel("dm-3"); from_udev("dm-3", more="DM_UUID=VASTSKY-VOLUME-0123-1|")
assert readable(uevents) and uevents.take() is True and not uevents.disks_changed
for uuid in ("LVM-0123", "not-utf-8-\\xff"):
    uevents.disks_changed = False
    from_udev("dm-4", more=f"DM_UUID={uuid}|")
    assert readable(uevents) and uevents.take() is True and uevents.disks_changed
""")


@pytest.mark.parametrize("send", ["from_kernel", "from_udev"])
def test_buffer_overrun_causes_a_disk_scan(send: str) -> None:
    """None of the events would cause a scan if it were received."""
    in_namespace(f"""
uevents = listen(buffer_bytes=4096)
for _ in range(2000):
    {send}("nbd0")
assert readable(uevents) and uevents.take() is True and uevents.disks_changed
assert uevents.take() is False
{send}("sdb")
assert readable(uevents) and uevents.take() is True, "nothing is received after an overrun"
""")


def test_events_per_call_are_bounded() -> None:
    in_namespace("""
import vastskyd.udev.uevents
vastskyd.udev.uevents._EVENTS_PER_CALL = 10
uevents = listen()
for _ in range(35):
    from_udev("nbd0")
assert [uevents.take() for _ in range(5)] == [True] * 4 + [False]
assert not uevents.disks_changed
""")


def test_close_releases_the_sockets() -> None:
    in_namespace("""
before = os.listdir("/proc/self/fd")
uevents = listen()
from_udev("sdb")
assert uevents.take() is True
uevents.close()
assert os.listdir("/proc/self/fd") == before
""")


def test_monitoring_needs_no_capabilities() -> None:
    in_namespace("assert listen().take() is False\n", privileged=False)
