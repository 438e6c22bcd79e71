"""`status` reports the queue settings that a tuning script has changed, and no others."""

import json
from dataclasses import replace

import pytest

from tools.cluster.cluster import eventually, make_cluster
from tools.cluster.deviations import OTHER_TRANSPORTS
from tools.cluster.hosts import MANAGER
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab

DEVIATIONS = replace(OTHER_TRANSPORTS, one_manager="a host must have only the storage role")
STORE = "store1"
VOLUMES = {
    "mirror": "--layout mirror --cache write-through",
    "iscsi": "--transport iscsi --cache write-through",
    "nvme": "--transport nvme --cache write-through",
    "thin": "--thin --encrypt",
    "shared": "--shared --cache write-back",
}
MIRROR = "$(basename $(realpath /dev/mapper/vastsky-volume-mirror))"
# Each changes the first device that matches.
ON_HEAD = (
    ("dm-*/slaves/nbd*/queue/nr_requests", "64"),
    ("dm-*/slaves/nbd*/queue/io_timeout", "90000"),
    ("dm-*/slaves/sd*/device/timeout", "90"),
    ("nvme*/queue/io_timeout", "90000"),
    ("dm-*/slaves/nvme*/queue/max_sectors_kb", "1024"),
    ("$(grep -l through dm-*/slaves/nbd*/queue/write_cache)", "write back"),
    (f"{MIRROR}/queue/write_cache", "write through"),
    (f"{MIRROR}/queue/iostats", "0"),
)


@pytest.fixture(scope="module")
def cluster(lab_template, debs):
    with Lab() as lab:
        yield make_cluster(
            lab,
            debs,
            heads=(MANAGER,),
            stores=(STORE, "store2"),
            disk_mib=256,
            generous_timeouts=True,
            deviations=DEVIATIONS,
        )


def tune(guest, pattern, value):
    guest.run(f"cd /sys/block && set -- {pattern} && echo {value} >$1")


def test_changed_queue_settings_are_reported(cluster):
    def problems(text=""):
        found = json.loads(cluster.ctl("status --json").stdout)["problems"]
        return [each for each in found if "queue settings" in each and text in each]

    cluster.ctl("cluster key create | vastskyctl cluster key load")
    for name, options in VOLUMES.items():
        cluster.ctl(f"volume create {name} 8M --copies 2 {options} --attach", 120)
    for pattern, value in ON_HEAD:
        tune(cluster[MANAGER], pattern, value)
    tune(cluster[STORE], "dm-*/slaves/[!d]*/queue/iostats", "0")
    cluster[MANAGER].run("systemctl restart vastskyd", 60)
    eventually("both hosts report", lambda: problems(MANAGER) and problems(STORE), 90)
    on_head, on_store = sorted(problems())
    assert f"(4 of {len(ON_HEAD)})" in on_head
    assert "(1 of 1)" in on_store
    cluster[STORE].run(on_store.split("`")[1])
    eventually("the remedy works", lambda: not problems(STORE), 45)
