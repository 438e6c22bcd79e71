"""`volume set` sends one request."""

import json

from tests.cli.conftest import Run
from tests.dbus.fake_cluster import FakeCluster
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import CacheMode, Layout
from vastskyd.model.record import Record

SEVERAL = "volume set data --label a --no-standby --idempotency-key k"


def changes(cluster: FakeCluster) -> list[Record]:
    sent = (each for each in cluster.wanted if isinstance(each, requests.ChangeRequest))
    return [each for each in sent if not each.dry_run]


def test_settings_are_one_request(run: Run, cluster: FakeCluster) -> None:
    assert run(*SEVERAL.split()).stdout == "set data: done\n"
    assert changes(cluster) == [
        requests.SetVolume(volume="data", add_labels=("a",), standby=(), idempotency_key="k")
    ]
    assert json.loads(run(*SEVERAL.split(), "--json").stdout)["name"] == "data"
    assert "nothing was changed" in run(*SEVERAL.split(), "--dry-run").stdout


def test_settings_with_a_job_are_one_request(run: Run, cluster: FakeCluster) -> None:
    line = "volume set data --layout raid1 --copies 3 --cache write-back --snapshot-every 1h"
    done = run(*line.split(), "--keep", "7", "--json")
    assert done.exit_code == 0, done.output
    assert json.loads(done.stdout)["state"] == "done"
    assert changes(cluster) == [
        requests.SetVolume(
            volume="data", layout=Layout.RAID1, copies=3, cache=CacheMode.WRITE_BACK,
            snapshot_every_s=3600.0, snapshot_keep=7,
        )
    ]  # fmt: skip
