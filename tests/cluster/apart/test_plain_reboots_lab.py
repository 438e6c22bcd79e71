"""Shutdowns without maintenance that other programs, or held writes, would delay."""

import time
from functools import partial

import pytest

from tests.cluster.apart.remedy_fixtures import FIRST, SECOND, small_cluster, stays
from tools.cluster.cluster import enrol, eventually
from tools.cluster.shares import ADDRESS, LabShare, wait_until_served

pytestmark = pytest.mark.lab

FILES = "/srv/vastsky/docs/files"
SLOW_USER = (
    "systemd-run -p After=vastskyd.service -p 'ExecStop=/bin/sleep 60'"
    " -p StandardInput=file:/dev/vastsky/data sleep infinity"
)


@pytest.fixture
def site(debs):
    with small_cluster(debs, {FIRST: 1, SECOND: 1}) as cluster:
        cluster.lab.each(lambda guest: enrol(guest, "d0"), cluster.all)
        LabShare(cluster, "docs", f"--head {SECOND} --standby {FIRST} --smb")
        yield cluster


def answers(site):
    return site[FIRST].run(f"nc -zw2 {ADDRESS} 445", check=False).exit == 0


def test_a_share_moves_while_another_volumes_user_is_stopping(site):
    site.ctl(f"volume create data 8M --attach {SECOND}")
    site.ctl(f"volume set data --standby {FIRST}")
    site[SECOND].run(f"{SLOW_USER} && sync && systemctl --no-block poweroff")
    began_s = time.monotonic()
    eventually("the share moves", lambda: site.volume("docs").head == FIRST and answers(site), 30)
    print(f"the share answered after {time.monotonic() - began_s:.1f} s")
    stays("the share answers", partial(answers, site))
    assert site.volume("data").head == SECOND
    eventually("the other volume follows", lambda: site.volume("data").head == FIRST, 90)
    assert "unreachable" not in site.ctl("events --lines 1000").stdout


@pytest.mark.parametrize("unmount", ["blocks", "fails"])
def test_an_isolated_head_shuts_down_within_two_minutes(site, unmount):
    head = site[SECOND]
    head.run(f"echo flushed >{FILES}/file && sync")
    for network in ("A", "B"):
        head.cut_silently(network)
    if unmount == "fails":  # a held writer keeps the mount busy
        head.run(f"systemd-run dd if=/dev/zero of={FILES}/held bs=4096 count=1 conv=fsync")
    began_s = time.monotonic()
    head.shutdown(120)
    print(f"the shutdown took {time.monotonic() - began_s:.0f} s")
    wait_until_served(site, "docs", FIRST)
    assert site[FIRST].run(f"cat {FILES}/file").stdout == "flushed\n"
