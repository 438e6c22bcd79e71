"""Interpreting systemd's jobs, and finding what keeps a device open."""

import os

import pytest

from vastskyd.kernel.file_location import locate
from vastskyd.kernel.mounts import read_mounts
from vastskyd.kernel.shutdown.systemd import phase_of, powers_off
from vastskyd.kernel.stacks.stack import on_or_below
from vastskyd.ports.shutdown import ShutdownPhase

QUEUED = """\
310 shutdown.target   start waiting
342 vastskyd.service  stop  running
351 srv.mount         stop  waiting
"""


@pytest.mark.parametrize(
    ("jobs", "phase"),
    [
        ("", ShutdownPhase.NONE),
        ("342 vastskyd.service restart running\n", ShutdownPhase.NONE),
        (QUEUED, ShutdownPhase.WAITING),
        (QUEUED + "360 dev-dm\\x2d3.device stop running\n", ShutdownPhase.WAITING),
        (QUEUED + "361 session-4.scope stop running\n", ShutdownPhase.STOPPING),
    ],
)
def test_phase(jobs, phase):
    assert phase_of(jobs) is phase


@pytest.mark.parametrize("action", ["poweroff", "halt", "reboot", "kexec", "soft-reboot"])
def test_only_a_poweroff_or_a_halt_leaves_the_host_off(action):
    jobs = f"300 {action}.target start waiting\n301 systemd-{action}.service start waiting\n"
    assert powers_off(jobs + QUEUED) is (action in ("poweroff", "halt"))


def test_nested_mounts_are_found_by_their_parents():
    table = read_mounts(
        "1 1 8:1 / / rw - ext4 /dev/sda1 rw\n"
        "5 4 0:41 / /srv/a/b rw - tmpfs none rw\n"
        "2 1 0:39 / /srv/hidden rw - tmpfs none rw\n"
        "3 1 253:2 / /srv rw - ext4 /dev/dm-2 rw\n"
        "4 3 0:40 / /srv/a rw - tmpfs none rw\n"
    )
    assert [each.point for each in on_or_below(table, {"253:2"})] == ["/srv", "/srv/a", "/srv/a/b"]


def test_a_files_location_agrees_with_stat_and_fdinfo(tmp_path):
    with open(tmp_path / "file", "w") as file, open(f"/proc/self/fdinfo/{file.fileno()}") as info:
        found, number = locate(tmp_path / "file"), os.fstat(file.fileno()).st_dev
        assert f"mnt_id:\t{found.mount_id}\n" in info.read()
    assert (found.file_system, found.device) == (f"{os.major(number)}:{os.minor(number)}", "")
    assert locate(tmp_path / "missing") is None
