"""Cuts the power after each kind of SMB change. A copy of the disk stands for the power cut."""

import pytest

from tests.services.server_fixtures import ALICE, FILES, Client, Server, serving
from tests.services.smb_fixtures import shared

pytestmark = pytest.mark.long

CHANGES = {
    "create": "f = open('a')",
    "write": "smb.write(f, b'x' * 9000, 0)",
    "overwrite": "smb.write(f, b'y', 0)",
    "append after a hole": "smb.write(f, b'z', 70000)",
    "shrink": "smb.close(f); close = resize('a', 5)",
    "extend and close": "close(); close = resize('a', 1 << 20); close()",
    "mkdir": "smb.mkdir('d')",
    "rename": "smb.rename('a', 'b')",
    "delete": "smb.unlink('b')",
    "rmdir": "smb.rmdir('d')",
}
CONTENTS = "find . -printf '%p %m ' -type f -exec cksum {} +"


def is_durable(server: Server, options: str, listing: str = CONTENTS) -> bool:
    found = server.host.sh(f"""
        cp $(losetup -nO BACK-FILE {server.device}) /run/cut
        mount -o loop,X-mount.mkdir{options} /run/cut /run/after
        (cd /run/after/files; {listing}); umount /run/after; rm /run/cut
    """)
    return found == server.host.sh(f"cd {FILES}; {listing}")


@pytest.mark.parametrize("mkfs", ["", "mkfs.xfs -q", "mkfs.btrfs -q"], ids=["ext4", "xfs", "btrfs"])
def test_each_acknowledged_change_survives(mkfs: str) -> None:
    with serving(shared(ALICE, streams=True), mkfs) as server:
        if "xfs" not in mkfs:  # a periodic commit would hide a loss
            server.host.sh(f"mount -o remount,sync,commit=600 {server.device} {FILES}/..")
        client, lost = Client(server.host, "alice%first"), []
        for name, statement in CHANGES.items():
            server.host.sh(f"sync -f {FILES}")
            assert client.do(statement) == "OK"
            if not is_durable(server, ",nouuid" if "xfs" in mkfs else ""):
                lost.append(name)
        assert set(lost) <= ({"create", "shrink"} if "btrfs" in mkfs else set())  # still open


def test_a_closed_file_keeps_its_modification_time() -> None:
    with serving(shared(ALICE, streams=True)) as server:
        server.host.sh(f"mount -o remount,sync,commit=600 {server.device} {FILES}/..")
        client = Client(server.host, "alice%first")
        assert client.do("f = open('a'); smb.write(f, b'x', 0); smb.close(f)") == "OK"
        assert is_durable(server, "", "stat -c %y a")


@pytest.mark.parametrize(
    ("stream", "size"), [("small", 10), ("large", 9000), ("AFP_Resource", 9000)]
)
def test_a_write_to_an_open_stream_survives(stream: str, size: int) -> None:
    attributes = "import os; print([os.getxattr('a', name) for name in sorted(os.listxattr('a'))])"
    with serving(shared(ALICE, streams=True)) as server:
        server.host.sh(f"mount -o remount,sync,commit=600 {server.device} {FILES}/..")
        client = Client(server.host, "alice%first")
        assert client.do(f"smb.close(open('a')); f = open('a:{stream}')") == "OK"
        for letter in "xy":
            assert client.do(f"smb.write(f, b'{letter}' * {size}, 0)") == "OK"
            assert is_durable(server, "", f'{CONTENTS}; /usr/bin/python3 -c "{attributes}"')
