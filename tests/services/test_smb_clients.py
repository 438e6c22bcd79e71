"""What Windows, Macs and rival users get from the real smbd."""

import asyncio
import json
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from tests.services.server_fixtures import (
    ALICE,
    BOB,
    FILES,
    VERSIONS,
    Client,
    Server,
    serving,
)
from tests.services.smb_fixtures import ADDRESS, ID, shared
from tests.waiting import block_until
from vastskyd.kernel import subprocesses
from vastskyd.model.api.views import ShareOpenFile, ShareSession
from vastskyd.model.cluster.serving import NfsNetwork
from vastskyd.model.errors import DeviceError
from vastskyd.services import smb_sessions
from vastskyd.services.units import systemd

pytestmark = pytest.mark.long

AS_ALICE, AS_BOB = "alice%first", "bob%second"
NEW = shared(ALICE, BOB, streams=True, nfs=(NfsNetwork("192.0.2.0/24"),))
ENCODED = "11\uf02205.jpg"  # how Macs and Linux send 11:05.jpg


@pytest.fixture
def server() -> Iterator[Server]:
    with serving(NEW) as started:
        yield started


def test_a_new_share_has_streams_and_native_names(server: Server) -> None:
    alice = Client(server.host, AS_ALICE)
    sizes = {"a": 5, "a:Zone.Identifier": 26, "a:tags": 60_000, "a:AFP_Resource": 1 << 20, "._b": 9}
    for name, size in sizes.items():
        assert alice.do(f"smb.savefile('{name}', b'x' * {size})") == "OK", name
    for name, size in sizes.items():
        assert alice.do(f"assert smb.loadfile('{name}') == b'x' * {size}") == "OK", name
    assert alice.do("smb.close(open('a', access=0x10000000))") == "OK"  # GENERIC_ALL
    server.reload(NEW)
    assert alice.do(f"smb.savefile('{ENCODED}', b'photo')") == "OK"
    assert server.host.sh(f"cat {FILES}/11:05.jpg") == "photo"
    server.host.sh(
        f"mkdir {VERSIONS}/20260102-030405; cp -a {FILES} {VERSIONS}/2*; echo >{FILES}/a"
    )
    assert "xxxxx" in server.ask(AS_ALICE, "get @GMT-2026.01.02-03.04.05/a -")


@pytest.mark.parametrize("time_machine", [False, True])
def test_an_older_file_system_keeps_its_names_and_modes(time_machine: bool) -> None:
    with serving(shared(ALICE, streams=True, time_machine=time_machine), "mkfs.ext4 -q") as server:
        server.host.sh(f"cd {FILES}; echo photo >{ENCODED}; echo tags >._a")
        said = server.ask(AS_ALICE, f"get {ENCODED} -; get ._a -; put /etc/group new")
        assert "photo\n" in said
        assert "tags\n" in said
        assert server.host.sh(f"stat -c %a {FILES}/new") == "666\n"
        refused = "NT_STATUS" in server.ask(AS_ALICE, "put /etc/group new:stream")
        assert refused != time_machine


def test_a_read_only_user_changes_nothing(server: Server) -> None:
    server.ask(AS_BOB, "put /etc/group a")
    server.reload(shared(ALICE, replace(BOB, read_only=True)))
    bob = Client(server.host, AS_BOB)
    assert bob.do("smb.loadfile('a')") == "OK"
    changes = (
        "open('a')",
        "open('b')",
        "open('a:stream')",
        "smb.mkdir('d')",
        "smb.unlink('a')",
        "smb.rename('a', 'b')",
    )
    for change in changes:
        assert bob.do(change) in ("ACCESS_DENIED", "MEDIA_WRITE_PROTECTED"), change
    assert "NT_STATUS" not in server.ask(AS_ALICE, "put /etc/passwd a")


def test_the_guides_private_directory_keeps_another_user_out(server: Server) -> None:
    server.host.sh(f"""cd {FILES}; chmod 755 .; mkdir -m 700 hr
        setfacl -m u:{ALICE.uid}:rwx,d:u:{ALICE.uid}:rwx hr""")
    assert "NT_STATUS" not in server.ask(AS_ALICE, "put /etc/group hr/pay")
    bob = Client(server.host, AS_BOB)
    for attempt in ("loadfile('hr/pay')", "unlink('hr/pay')", "rename('hr', 'mine')"):
        assert bob.do(f"smb.{attempt}") == "ACCESS_DENIED", attempt
    server.host.sh(f"setfacl -R -m u:{BOB.uid}:rwX,d:u:{BOB.uid}:rwx {FILES}/hr")
    assert "NT_STATUS" not in server.ask(AS_BOB, "put /etc/group hr/pay; put /etc/group hr/new")
    assert "NT_STATUS" not in server.ask(AS_ALICE, "put /etc/passwd hr/new")


def test_byte_range_locks_apply_across_protocols_but_share_modes_do_not(server: Server) -> None:
    """A local process stands in for nfsd, which takes the same kernel locks."""
    alice = Client(server.host, AS_ALICE)
    assert alice.do("f = open('a', share=1)") == "OK"
    lock = f"f = open('{FILES}/a', 'w'); fcntl.lockf(f, fcntl.LOCK_EX); input('locked\\n')"
    rival = server.host.start(sys.executable, "-uc", f"import fcntl; {lock}")
    assert rival.stdout.readline() == "locked\n"
    assert alice.do("smb.write(f, b'x', 0)") == "FILE_LOCK_CONFLICT"


def test_the_session_that_blocks_a_file_is_listed_probed_and_ended(server: Server) -> None:
    assert asyncio.run(smb_sessions.sessions(server, ID)) == []
    alice, bob = Client(server.host, AS_ALICE), Client(server.host, AS_BOB)
    assert alice.do("smb.mkdir('d'); open('d/Büro 1.xlsx', share=1)") == "OK"
    assert bob.do("open('d/Büro 1.xlsx')") == "SHARING_VIOLATION"
    block_until(lambda: re.search(r"keepalive,\d+sec", server.host.sh("ss -Htno sport 445")))
    found = {each: process for process, each in asyncio.run(smb_sessions.sessions(server, ID))}
    blocking = ShareSession("alice", ADDRESS, 1, (ShareOpenFile("d/Büro 1.xlsx", True, True),))
    assert set(found) == {blocking, ShareSession("bob", ADDRESS, 0, ())}
    asyncio.run(smb_sessions.end(server, ID, {found[blocking]}))
    assert bob.do("open('d/Büro 1.xlsx')") == "OK"


def test_thousands_of_open_files_are_listed(
    server: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert Client(server.host, AS_ALICE).do("open('a')") == "OK"
    status = json.loads(asyncio.run(server.run_in("", ("smbstatus", "-s/etc/smb.conf", "--json"))))
    status["open_files"] = dict.fromkeys(range(20_000), *status["open_files"].values())
    (tmp_path / "status").write_text(json.dumps(status))
    monkeypatch.setattr(subprocesses, "piped", lambda *_, **__: ("cat", f"{tmp_path}/status"))
    running = {f"vastsky-smb@{ID}.service": systemd.UnitState(running=True, pid=4321)}
    monkeypatch.setattr(systemd.Systemd, "states", AsyncMock(return_value=running))
    ((_, session),) = asyncio.run(smb_sessions.sessions(systemd.Systemd(), ID))
    assert session.open_files == 20_000
    monkeypatch.setattr(systemd, "_INSIDE_MAX_BYTES", 1000)
    with pytest.raises(DeviceError, match="too many open files"):
        asyncio.run(smb_sessions.sessions(systemd.Systemd(), ID))
