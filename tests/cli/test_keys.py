"""Tests `vastskyctl cluster key`, and the options and output for encrypted volumes."""

import errno

import msgspec
import pytest

from tests.cli.conftest import Run
from tests.dbus.fake_cluster import KEY, STATUS, VOLUMES, FakeCluster
from vastskyd.model.api import requests
from vastskyd.model.cluster.keys import id_of_key
from vastskyd.model.units import GIB


def set_keys(cluster: FakeCluster) -> list[requests.SetKey]:
    return [r for r in cluster.wanted if isinstance(r, requests.SetKey) and not r.dry_run]


def test_create_prints_the_key_and_sends_only_its_id(run: Run, cluster: FakeCluster) -> None:
    first, second = (run("cluster", "key", "create").stdout for _ in range(2))
    assert first != second
    assert set_keys(cluster)[0] == requests.SetKey(key_id=id_of_key(first.removesuffix("\n")))
    assert first[-40:-1] not in repr(cluster.asked)


def test_create_refuses_a_second_key(
    run: Run, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    status = msgspec.structs.replace(STATUS, key_id=id_of_key(KEY))
    monkeypatch.setattr("tests.dbus.fake_cluster.STATUS", status)
    done = run("cluster", "key", "create")
    assert (done.stdout, "already has key" in done.stderr) == ("", True)
    assert not set_keys(cluster)
    assert run("cluster", "key", "create", "--replace").exit_code == 0
    assert set_keys(cluster)[0].replace


def test_key_that_cannot_be_saved_is_not_used(
    run: Run, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    def full(*_: object, **__: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr("vastskyd.cli.commands.cluster.key.print_result", full)
    assert "cannot write the key" in run("cluster", "key", "create").stderr
    assert not set_keys(cluster)


def test_load_reads_standard_input(run: Run, cluster: FakeCluster) -> None:
    done = run("cluster", "key", "load", typed=f"{KEY}\r\n")
    assert done.stdout == f"key {id_of_key(KEY)} is loaded on m1\n"
    assert requests.LoadKey(key=KEY) in cluster.asked


@pytest.mark.parametrize(
    ("arguments", "typed", "why"),
    [
        ((KEY,), "", "never an argument"),
        ((), KEY[:-1] + "0", "typo"),
        ((), KEY[:-1], "not a cluster key"),
        ((), "", "is empty"),
    ],
)
def test_load_refuses_without_quoting(
    run: Run, cluster: FakeCluster, arguments: tuple[str, ...], typed: str, why: str
) -> None:
    done = run("cluster", "key", "load", *arguments, typed=typed)
    assert (done.exit_code, why in done.stderr) == (2, True), done.stderr
    assert KEY[-40:-1] not in done.stderr + repr(cluster.asked)


def test_volume_is_created_and_shown_as_encrypted(run: Run, cluster: FakeCluster) -> None:
    run("volume", "create", "new", "1G", "--encrypt")
    assert (
        requests.CreateVolume(name="new", size_bytes=GIB, copies=0, encrypt=True) in cluster.wanted
    )
    assert "Encryption" not in run("volume", "show", "data").stdout
    cluster.volumes = (msgspec.structs.replace(VOLUMES[0], key_id=id_of_key(KEY)),)
    assert f"LUKS2, key {id_of_key(KEY)}" in run("volume", "show", "data").stdout
