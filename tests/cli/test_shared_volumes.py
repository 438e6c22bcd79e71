"""Tests the commands and the output of vastskyctl for shared volumes."""

import pytest
from msgspec.structs import replace

from tests.cli.conftest import Run
from tests.dbus.fake_cluster import VIEW, VOLUMES, FakeCluster
from vastskyd.model.api import requests, views
from vastskyd.model.ids import NodeId
from vastskyd.model.record import Record
from vastskyd.model.units import GIB

OTHER = NodeId("store2")


def used_on(head: str, **states: str) -> views.VolumeView:
    users = (views.UserView(node=NodeId(n), state=state, message="") for n, state in states.items())
    return replace(VOLUMES[0], shared=True, head=head, users=tuple(users))


def changes(cluster: FakeCluster) -> list[Record]:
    return [replace(each, asked_by="", idempotency_key="") for each in cluster.changes()]


@pytest.mark.parametrize(
    ("command", "wanted"),
    [
        (
            "create new 1G --shared",
            requests.CreateVolume(name="new", size_bytes=GIB, copies=0, shared=True),
        ),
        ("set data --shared", requests.SetShared(volume="data", shared=True)),
        ("set data --no-shared", requests.SetShared(volume="data", shared=False)),
        ("attach data store2 --also", requests.AttachVolume(volume="data", head=OTHER, also=True)),
        ("move data store2", requests.MoveVolume(volume="data", head=OTHER)),
    ],
)
def test_command_becomes_a_request(
    run: Run, cluster: FakeCluster, command: str, wanted: Record
) -> None:
    done = run("volume", *command.split())
    assert done.exit_code == 0, done.output
    assert changes(cluster) == [wanted]


def test_snapshot_has_no_further_users(run: Run) -> None:
    done = run("volume", "attach", "data@monday", "--also")
    assert (done.exit_code, "omit --also" in done.stderr) == (2, True)


def test_volume_shows_its_users(run: Run, cluster: FakeCluster) -> None:
    assert "Used on" not in run("volume", "show", "data").output
    cluster.volumes = (used_on("m1", m1="attached", store2="waiting"),)
    assert "m1, store2 (through m1, waiting)" in run("volume", "show", "data").output


def test_unit_does_not_join_other_users(run: Run, cluster: FakeCluster) -> None:
    cluster.volumes = (used_on(OTHER, store2="attached"),)
    done = run("volume", "take", "data", "--within", "5s")
    assert done.exit_code != 0
    assert "volume attach data m1 --also" in done.stderr
    assert not changes(cluster)


def test_unit_detaches_only_its_own_host(run: Run, cluster: FakeCluster) -> None:
    def detach(request: Record) -> None:
        if isinstance(request, requests.DetachVolume):
            cluster.volumes = (used_on(OTHER, store2="attached"),)

    cluster.volumes = (used_on(OTHER, m1="attached", store2="attached"),)
    cluster.refuse = detach
    assert run("volume", "leave", "data", "--within", "60s").exit_code == 0
    assert changes(cluster) == [requests.DetachVolume(volume="data", head=VIEW.node)]
