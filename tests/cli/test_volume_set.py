"""`volume set` sends one request, or one for each setting to an older release."""

import json

import pytest

from tests.cli.conftest import Run
from tests.dbus.fake_cluster import FakeCluster
from vastskyd.dbus.interface_types import Interface, Method
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import CacheMode, Layout
from vastskyd.model.errors import InvalidError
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


@pytest.mark.parametrize("refusal", ["unknown request 'set_volume'", "local"])
def test_older_release_gets_the_job_last(
    run: Run, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch, refusal: str
) -> None:
    known = Interface.method

    def older(interface: Interface, name: str) -> Method | None:
        return None if name == "Configure" else known(interface, name)

    if refusal == "local":
        monkeypatch.setattr(Interface, "method", older)
    cluster.refuse = lambda r: InvalidError(refusal) if isinstance(r, requests.SetVolume) else None
    done = run(*SEVERAL.split(), "--copies", "3")
    assert done.exit_code == 0, done.output
    assert changes(cluster)[refusal != "local" :] == [
        requests.SetLabels(volume="data", add=("a",), remove=(), idempotency_key="k:labels"),
        requests.SetStandby(volume="data", heads=(), idempotency_key="k:standby"),
        requests.SetCopies(volume="data", copies=3, idempotency_key="k:copies"),
    ]


def test_refused_settings_are_not_sent_separately(run: Run, cluster: FakeCluster) -> None:
    cluster.refuse = lambda r: InvalidError("bad") if isinstance(r, requests.SetVolume) else None
    assert run(*SEVERAL.split()).exit_code == 2
    assert len(changes(cluster)) == 1
