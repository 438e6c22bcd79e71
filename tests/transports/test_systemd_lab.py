"""Tests the export unit under a real systemd. Runs inside a guest of the lab, as the contract suite
does."""

import asyncio
import os
import pwd
import socket
import subprocess
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import msgspec
import pytest

from tests.contract.exports_world import SystemdWorld, systemd_world
from tests.contract.nbd_fixtures import EXTENT1, EXTENT2, HEAD1, HEAD2, export
from tests.transports.nbd_client import NbdClient, RefusedError
from tests.transports.thread_activity import serving_thread
from vastskyd.kernel import sysfs
from vastskyd.kernel.subprocesses import run
from vastskyd.model.cluster.records import Encryption
from vastskyd.model.errors import DeviceError
from vastskyd.transports.nbd import target

pytestmark = pytest.mark.lab
UNIT = "vastsky-export@head1.service"
CREDENTIALS = ("ca-cert.pem", "server-cert.pem", "server-key.pem", "dh-params.pem")


@pytest.fixture
async def world() -> AsyncIterator[SystemdWorld]:
    async with systemd_world() as found:
        yield found


def _greets(address: str, port: int) -> bool:
    """Returns whether the server greets a client from one address at another."""
    try:
        with socket.create_connection((address, port), 1.5, (address, 0)) as connection:
            return connection.recv(8) == b"NBDMAGIC"
    except OSError:
        return False


def _own_address() -> str:
    return subprocess.run(
        ["hostname", "-I"], check=True, capture_output=True, text=True
    ).stdout.split()[0]


async def test_only_admitted_addresses_reach_the_server(world: SystemdWorld) -> None:
    own = await asyncio.to_thread(_own_address)
    server = world.server(HEAD1)
    await world.exports.ensure_server(server)
    assert await asyncio.to_thread(_greets, "127.0.0.1", server.port)
    assert not await asyncio.to_thread(_greets, own, server.port)
    await world.exports.add(export(), world.devices()[0])
    await world.exports.ensure_server(msgspec.structs.replace(server, addresses=(own,)))
    assert await world.exports.exports() == (export(),)
    assert await asyncio.to_thread(_greets, own, server.port)
    assert not await asyncio.to_thread(_greets, "127.0.0.1", server.port)
    await world.exports.stop_server(HEAD1)
    await world.exports.ensure_server(server)
    assert await asyncio.to_thread(_greets, "127.0.0.1", server.port)
    assert not await asyncio.to_thread(_greets, own, server.port)


async def test_unit_is_complete_and_sandboxed(world: SystemdWorld) -> None:
    await world.exports.ensure_server(world.server(HEAD1))
    shown = (
        await run(
            ("systemctl", "show", UNIT, "-p", "OOMScoreAdjust,NoNewPrivileges,PartOf,Restart"), 10
        )
    ).output
    assert "OOMScoreAdjust=-900" in shown
    assert "NoNewPrivileges=yes" in shown
    assert "PartOf=\n" in shown or "PartOf" not in shown
    assert "Restart=no" in shown
    said = (
        await run(("systemd-analyze", "verify", "--man=no", f"/run/systemd/system/{UNIT}"), 60)
    ).output
    assert not said


async def test_server_cannot_open_devices_outside_device_mapper(world: SystemdWorld) -> None:
    await world.exports.ensure_server(world.server(HEAD1))
    with pytest.raises(Exception, match=r"not permitted|denied"):
        await world.exports.add(export(), "/dev/vda")


async def test_server_cannot_open_devices_that_are_not_extents(
    world: SystemdWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Other devices, such as LVM's, keep the access rights that their owner gave them."""
    await run(("dmsetup", "create", "somebodys", "--table", "0 8 zero"), 10)
    try:
        await world.exports.ensure_server(world.server(HEAD1))
        monkeypatch.setattr(target, "OPEN_TIMEOUT_S", 0.5)
        with pytest.raises(DeviceError, match=r"Permission denied after 0\.5 s") as caught:
            await world.exports.add(export(), "/dev/mapper/somebodys")
        assert "udevadm trigger" in str(caught.value.hint)
    finally:
        await run(("dmsetup", "remove", "--retry", "somebodys"), 30)


def _seen_by(pid: str, place: str) -> set[str]:
    """Returns the files, but no directories, that the process can see."""
    top = Path(f"/proc/{pid}/root{place}")
    return {
        str(path.relative_to(top))
        for path in top.rglob("*")
        if not path.is_dir() or path.is_symlink()
    }


@pytest.fixture
def record() -> Iterator[None]:
    """Creates a file where vastskyd keeps its own, which no export server may see."""
    directory = Path("/var/lib/vastsky")
    directory.mkdir(exist_ok=True)
    file = directory / "a-record"
    file.touch()
    yield
    file.unlink()


@pytest.mark.usefixtures("record")
async def test_a_server_has_a_user_of_its_own_and_sees_nothing_of_the_cluster(
    world: SystemdWorld,
) -> None:
    """In /run it sees its own socket and credentials, and no other server's."""
    for head in (HEAD1, HEAD2):
        await world.exports.ensure_server(world.server(head))
    pid = (await run(("systemctl", "show", "-P", "MainPID", UNIT), 10)).output.strip()
    user = pwd.getpwnam("vastsky-export")
    process = os.stat(f"/proc/{pid}")
    assert (process.st_uid, process.st_gid) == (user.pw_uid, user.pw_gid)
    keys = {f"credentials/{UNIT}/{name}" for name in CREDENTIALS}
    assert _seen_by(pid, "/run") == {"vastsky/export/head1/qmp", *keys}
    assert _seen_by("self", "/var/lib/vastsky")
    assert not _seen_by(pid, "/var/lib/vastsky")


async def test_stopped_server_leaves_no_directory_and_affects_no_other(world: SystemdWorld) -> None:
    await world.exports.ensure_server(world.server(HEAD1))
    await world.exports.add(export(), world.devices()[0])
    await world.exports.ensure_server(world.server(HEAD2))
    await world.exports.stop_server(HEAD2)
    assert await asyncio.to_thread(os.listdir, "/run/vastsky/export") == ["head1"]
    assert await world.exports.exports() == (export(),)
    await world.exports.remove(HEAD1, EXTENT1)
    await world.crash(HEAD1)
    assert await asyncio.to_thread(os.listdir, "/run/vastsky/export") == []


async def test_killed_server_leaves_no_failed_unit(world: SystemdWorld) -> None:
    """Fencing may kill a server that is not needed again, and systemd would stay "degraded"."""
    await world.exports.ensure_server(world.server(HEAD1))
    await world.crash(HEAD1)
    assert (await run(("systemctl", "show", "-P", "ActiveState", UNIT), 10)).output == "inactive\n"


async def test_tls_with_certificates_that_only_root_may_read(world: SystemdWorld) -> None:
    server = msgspec.structs.replace(world.server(HEAD1), encryption=Encryption.TLS)
    await world.exports.ensure_server(server)
    await world.exports.add(export(), world.devices()[0])
    for head, admitted in (("head1", True), ("head2", False)):
        context = world.authority.context(head)
        connecting = asyncio.to_thread(NbdClient, server.port, export().name, context)
        if admitted:
            (await connecting).close()
        else:
            with pytest.raises(RefusedError):
                await connecting


@pytest.mark.parametrize(("rotational", "count"), [("1", 1), ("0", 2)])
async def test_extents_use_their_disks_threads_in_the_sandbox(world, rotational, count):
    for queue in sysfs.BLOCK.glob("dm-*/slaves/*/queue"):
        sysfs.write_attribute(queue / "rotational", rotational)
    server, exports = world.server(HEAD1), (export(), export(extent=EXTENT2))
    await world.exports.ensure_server(server)
    for each, device in zip(exports, world.devices(), strict=True):
        await world.exports.add(each, device)
    await world.exports.end_paths(HEAD1, EXTENT1, exports[0].epoch)
    pid = int((await run(("systemctl", "show", "-P", "MainPID", UNIT), 10)).output)
    threads = {serving_thread(pid, server.port, each.name) for each in exports}
    assert len(threads) == count
    assert pid not in threads


async def test_server_has_aio_requests_although_the_host_had_none_left(world):
    await run(("sh", "-c", "cat /proc/sys/fs/aio-nr >/proc/sys/fs/aio-max-nr"), 10)
    server, served = world.server(HEAD1), export(HEAD1, EXTENT1)
    await world.exports.ensure_server(server)
    await world.exports.add(served, world.devices()[0])
    assert await (await world.connect(server, served.name)).alive()
    pid = (await run(("systemctl", "show", "-P", "MainPID", UNIT), 10)).output.strip()
    assert "[aio]" in (await run(("cat", f"/proc/{pid}/maps"), 10)).output
