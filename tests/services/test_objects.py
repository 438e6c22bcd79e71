"""The units of an object store's volumes, with a recording systemd."""

import asyncio
import stat
from contextlib import closing

import msgspec
import pytest
from msgspec.structs import replace

from tests.services.serving_fixtures import ID, SERVING, Host
from vastskyd.model.cluster.objects.services import (
    GatewayConfig,
    GatewayKey,
    GatewayReport,
    ObjectService,
    TlsIdentity,
)
from vastskyd.model.errors import DeviceError
from vastskyd.model.protocol import object_units
from vastskyd.model.protocol.object_units import ControlReply
from vastskyd.ports.volume_target import ServedVolume
from vastskyd.services import objects

IDENTITY = TlsIdentity(certificate="certificate", key="key")
RENEWED = replace(IDENTITY, certificate="renewed")
SERVICE = ObjectService(
    set_id=0, port=19200, authority="ca", identity=IDENTITY, s3_port=9000, s3_identity=IDENTITY
)
INDEX = ServedVolume(ID, "/dev/dm-3", SERVING, "media-index", 1 << 30, "first", objects=SERVICE)


@pytest.fixture
def host(tmp_path, monkeypatch):
    made = Host(tmp_path)
    made.reply = ControlReply(report=GatewayReport(items=3))

    async def ask(_units, _locate=None):
        return made.reply if "gateway" in made.running else None

    monkeypatch.setattr(objects.ObjectUnits, "ask", ask)
    monkeypatch.setattr(objects, "missing_packages", dict)
    monkeypatch.setattr(objects, "READY_WAIT_S", 0)
    return made


@pytest.mark.parametrize(
    ("changes", "servers"),
    [
        ({}, "index gateway"),
        ({"set_id": 1}, "gateway"),
        ({"index_url": "postgresql://"}, "gateway"),
    ],
)
def test_the_servers_run_in_the_hosts_network_and_are_killed_by_fencing(host, changes, servers):
    host.do("serve", replace(INDEX, objects=replace(SERVICE, **changes)))
    assert host.running == {"mount", "address", "host-tickle", *servers.split()}
    assert "IN_NAMESPACE=''" in (host.directory / "environment").read_text()
    assert stat.S_IMODE(host.directory.stat().st_mode) == 0o700
    status = host.do("status", ID)
    assert (status.ready, status.gateway.items) == (True, 3)
    host.do("disconnect", ID)
    assert host.log == ["stop address", *(f"kill {each}" for each in servers.split())]


@pytest.mark.parametrize(
    ("changes", "stopped"),
    [
        ({"config": GatewayConfig(keys=(GatewayKey(id="a", secret="b"),))}, ""),
        ({"new": True}, ""),
        ({"s3_identity": RENEWED}, ""),
        ({"s3_identity": None}, "gateway address"),
        ({"locations": 2}, "gateway address"),
        ({"identity": RENEWED}, "index gateway address"),
        ({"port": 19300}, "index gateway address"),
    ],
)
def test_a_change_restarts_only_what_cannot_reload_it(host, changes, stopped):
    host.do("serve", INDEX)
    service = replace(SERVICE, **changes)
    host.do("serve", replace(INDEX, objects=service))
    assert " ".join(line[5:] for line in host.log if line.startswith("stop ")) == stopped
    written = (host.directory / object_units.SETTINGS_FILE).read_bytes()
    assert msgspec.json.decode(written, type=object_units.UnitSettings).service == service


def test_the_address_follows_the_gateway_and_precedes_the_index(host):
    host.do("serve", INDEX)
    assert host.log[:3] == ["start mount gateway", "start address", "start index host-tickle"]


def test_only_a_volume_with_the_address_records_its_clients(host):
    host.do("serve", replace(INDEX, serving=replace(SERVING, address="")))
    assert "host-tickle" not in host.running
    host.do("serve", INDEX)
    assert f"HOST_NETWORK_IP='{SERVING.ip}'" in (host.directory / "environment").read_text()


def test_a_store_of_the_previous_release_gets_its_tickler_without_a_restart(host):
    host.do("serve", INDEX)
    host.running.remove("host-tickle")
    assert not host.do("status", ID).ready
    host.do("serve", INDEX)
    assert host.log == ["start host-tickle", "reload mount"]


@pytest.mark.parametrize("failing", ["mount", "gateway", "address"])
def test_the_index_needs_only_the_mount(host, failing):
    host.failing = {failing}
    with pytest.raises(DeviceError, match=f"{failing}@.* has failed"):
        host.do("serve", INDEX)
    assert ("index" in host.running) == (failing != "mount")


def test_a_running_gateway_is_not_ready_without_the_index(host):
    host.reply = ControlReply(waiting="the index is unavailable")
    with pytest.raises(DeviceError, match="index is unavailable"):
        host.do("serve", INDEX)
    status = host.do("status", ID)
    assert (status.ready, status.problem) == (False, "")
    assert "address" in host.running


async def test_loading_has_a_limit_of_its_own(host, tmp_path, monkeypatch):
    units, loading = objects.ObjectUnits(tmp_path), tmp_path / object_units.GATEWAY_LOADING_FILE
    units.save(INDEX)
    loading.touch()
    asyncio.get_running_loop().call_soon(lambda: (loading.unlink(), host.running.add("gateway")))
    await units.wait_until_ready()
    loading.touch()
    host.running.clear()
    monkeypatch.setattr(objects, "LOADING_WAIT_S", 0)
    with pytest.raises(DeviceError, match="does not answer"):
        await units.wait_until_ready()


def test_a_missing_package_is_named(host, monkeypatch):
    monkeypatch.setattr(objects, "missing_packages", lambda: {"index": "postgresql"})
    host.failing = {"index"}
    with pytest.raises(DeviceError, match="install postgresql on this head"):
        host.do("serve", INDEX)


async def test_links_and_bad_replies_in_the_control_directory_are_ignored(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # the path of a socket is limited
    units, replies = objects.ObjectUnits(tmp_path), [b"{}\n", b"nonsense\n", b"", b"{}\n"]
    units.save(INDEX)
    (tmp_path / "secret").write_text("secret")
    (tmp_path / object_units.GATEWAY_PROBLEM_FILE).symlink_to(tmp_path / "secret")
    assert units.problem() == ""

    async def answer(reader, writer):
        with closing(writer):
            await reader.readline()
            writer.write(replies.pop(0))

    path = tmp_path / object_units.GATEWAY_SOCKET
    async with await asyncio.start_unix_server(answer, object_units.GATEWAY_SOCKET):
        assert [await units.ask() for _ in range(3)] == [ControlReply(), None, None]
        path.symlink_to(path.rename(tmp_path / "elsewhere"))
        assert await units.ask() is None
