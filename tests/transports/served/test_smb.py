"""A share's Samba settings, and the real smbd started by the commands of vastsky-smb@.service."""

import re
import shlex
import socket
import string
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from tests.requirements import require_program
from tests.transports.served.namespace import Namespace, namespace
from tests.transports.served.smb_fixtures import ADDRESS, ID, INJECTIONS, shared
from tests.units.unit_fixtures import UNITS
from tests.waiting import HANG_LIMIT_S, block_until
from vastskyd.model.cluster.serving import NfsNetwork, ShareUser
from vastskyd.model.errors import InvalidError
from vastskyd.model.ids import VolumeId
from vastskyd.model.nt_hash import nt_hash
from vastskyd.ports.volume_target import ServedVolume
from vastskyd.transports.served import smb
from vastskyd.transports.served.directory import Applied, SettingsDirectory

DIRECTORY = f"/run/vastsky/served/{ID}"
FILES = "/srv/vastsky/docs/files"
VERSIONS = f"/srv/vastsky/.versions/{ID}"
ALICE = ShareUser("alice", 200_001, nt_hash("first"))
BOB = ShareUser("bob", 2_000_000_000, nt_hash("second"))


@pytest.mark.parametrize("text", INJECTIONS)
def test_special_characters_are_refused(text: str) -> None:
    for volume, directory in (
        (shared(name=text), DIRECTORY),
        (shared(ShareUser(text, 1000, ALICE.nt_hash)), DIRECTORY),
        (shared(ShareUser("a", 1000, ALICE.nt_hash[:30] + text)), DIRECTORY),
        (ServedVolume(VolumeId(ID[:22] + text), "", shared().serving, name="a"), DIRECTORY),
        (shared(), text),
    ):
        with pytest.raises(InvalidError):
            smb.settings(volume, directory)


def test_clients_cache_only_without_nfs() -> None:
    both = shared(nfs=(NfsNetwork("192.0.2.0/24"),))
    assert "\noplocks = yes\n" in smb.settings(shared(), DIRECTORY)["etc/smb.conf"]
    assert "\noplocks = no\n" in smb.settings(both, DIRECTORY)["etc/smb.conf"]


def names(plain: str) -> st.SearchStrategy[str]:
    return st.text(plain, min_size=1, max_size=12) | st.text(plain + "[]%=;#\\\n ,:@", max_size=5)


@pytest.mark.long
@settings(max_examples=60, deadline=None, database=None)
@given(names(string.ascii_letters + "._-"), names(string.ascii_lowercase + "._-"))
@example("Globals", "a")
@example("HOMES", "a")
@example("g.lobal", "_")
def test_samba_parses_accepted_names_as_names(
    tmp_path_factory: pytest.TempPathFactory, name: str, user: str
) -> None:
    testparm = require_program("testparm", "samba-common-bin")
    directory = tmp_path_factory.mktemp("settings")
    (directory / "samba").mkdir(mode=0o755)

    def parsed(name: str, user: str) -> tuple[str, list[str]]:
        files = smb.settings(
            shared(ShareUser(user, 1000, ALICE.nt_hash), name=name), str(directory)
        )
        (directory / "smb.conf").write_text(files["etc/smb.conf"])
        done = subprocess.run(
            [testparm, "-s", directory / "smb.conf"], capture_output=True, text=True, check=True
        )
        assert "nknown parameter" not in done.stderr
        return done.stdout, [line.split(":")[0] for line in files["etc/passwd"].splitlines()]

    try:
        found, accounts = parsed(name, user)
    except InvalidError:
        return
    expected, _ = parsed("SHARE0", "user0")
    assert found == expected.replace("SHARE0", name).replace("user0", user)
    assert accounts == ["root", "nobody", user]


class Server:
    """Does what systemd does for the unit, but of the sandbox only the mounts."""

    def __init__(self, host: Namespace) -> None:
        self.host = host
        text = (UNITS / "vastsky-smb@.service").read_text().replace("\\\n", " ")
        self._unit = text.replace("%t", "/run").replace("%i", ID)
        assignments = (shlex.split(each)[0] for each in self._values("Environment"))
        self._environment = dict(each.split("=", 1) for each in assignments) | {"NAME": "docs"}

    def _values(self, key: str) -> list[str]:
        return re.findall(rf"^{key}=(.*)", self._unit, re.MULTILINE)

    def _commands(self, key: str) -> Iterator[list[str]]:
        assignments = [f"{name}={value}" for name, value in self._environment.items()]
        for line in self._values(key):
            templates = map(string.Template, shlex.split(line))
            words = (each.substitute(self._environment) for each in templates)
            unshare = ("unshare", "--mount", "--propagation=slave")
            yield [*unshare, "sh", "-ec", self._sandbox(), "-", "env", *assignments, *words]

    def _write(self, volume: ServedVolume) -> None:
        directory = SettingsDirectory(self.host.path(DIRECTORY))
        directory.save(Applied(volume, complete=False), smb.settings(volume, DIRECTORY))

    def _sandbox(self) -> str:
        """Returns a script that runs its arguments with the unit's view of /etc, /run and /srv."""
        lines = ["mount --rbind / /mnt"]
        for each in " ".join(self._values("TemporaryFileSystem")).split():
            lines.append(f"mount -t tmpfs -o mode=755 none /mnt{each.partition(':')[0]}")
        for key, access in (("BindPaths", "rw"), ("BindReadOnlyPaths", "ro")):
            for each in " ".join(self._values(key)).split():
                source, _, target = each.partition(":")
                lines.append(f"mkdir -p /mnt{target or source}")
                lines.append(f"mount --rbind -o {access} {source} /mnt{target or source}")
        return "\n".join([*lines, 'exec chroot /mnt "$@"'])

    def start(self, volume: ServedVolume, notifications: Path) -> None:
        runtime = " ".join(f"/run/{each}" for each in self._values("RuntimeDirectory")[0].split())
        self.host.sh(f"""
            for each in /run /srv /var; do mount -t tmpfs -o mode=755 none $each; done
            mount --make-shared /srv
            mkdir -p {runtime} /run/systemd/notify /run/systemd/journal {FILES} {VERSIONS}
            chmod 777 {FILES}; chgrp {smb.GROUP_ID} {FILES}/..; chmod 710 {FILES}/..
            ip link add name service type veth peer name other
            ip address add {ADDRESS}/24 dev service
        """)
        self._write(volume)
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
            systemd.bind(str(notifications))
            systemd.settimeout(HANG_LIMIT_S)
            (words,) = self._commands("ExecStart")
            self.host.start("env", f"NOTIFY_SOCKET={notifications}", *words)
            while b"READY=1" not in systemd.recv(4096):
                pass
        # smbd reports that it is ready a few system calls before it listens.
        block_until(lambda: self.host.sh("ss -Hltn sport 445"))
        self.host.sh("ip link set other up; ip link set service up")

    def reload(self, volume: ServedVolume) -> None:
        self._write(volume)
        for words in self._commands("ExecReload"):
            self.host.run(*words)

    def _client(self, login: str) -> list[str]:
        return ["smbclient", "-s", "/dev/null", "-U", login, f"//{ADDRESS}/docs"]

    def ask(self, login: str, commands: str) -> str:
        return self.host.run(*self._client(login), "-c", commands, check=False).stdout

    def session(self, login: str) -> subprocess.Popen[str]:
        return self.host.start("stdbuf", "-oL", *self._client(login))


@pytest.fixture
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    require_program("smbd", "samba samba-vfs-modules")
    require_program("smbclient", "smbclient")
    with namespace() as host:
        started = Server(host)
        started.start(shared(ALICE, BOB), tmp_path_factory.mktemp("smb") / "notify")
        yield started


def listing(session: subprocess.Popen[str]) -> str:
    """Returns the last line that `ls` prints."""
    session.stdin.write("ls\n")
    return next(line for line in session.stdout if re.search("blocks available|NT_STATUS", line))


@pytest.mark.long
def test_only_users_with_their_password_have_access(server: Server) -> None:
    assert "NT_STATUS" not in server.ask("alice%first", "mkdir d; put /etc/group d/file")
    assert "NT_STATUS" not in server.ask("BOB%second", "put /etc/passwd d/file; mkdir d/e")
    assert server.host.sh(f"cd {FILES}; cmp /etc/passwd d/file; stat -c '%u %a' d/file d/e") == (
        f"{ALICE.uid} 666\n{BOB.uid} 777\n"
    )
    for login in ("alice%second", "alice%", "carol%first", "root%", "nobody%", "%"):
        assert re.search("LOGON_FAILURE|ACCESS_DENIED", server.ask(login, "ls")), login
    server.host.sh(f"ln -s /etc/passwd {FILES}/link")
    assert "NT_STATUS" in server.ask("alice%first", "get link -")


@pytest.mark.long
def test_the_server_sees_only_its_own_files_and_versions(server: Server) -> None:
    server.host.sh(f"""
        mkdir -p /srv/vastsky/other /srv/vastsky/.versions/other {FILES}/../state
        mount -t tmpfs none /srv/vastsky/other; touch {FILES}/own
    """)
    found = server.host.sh(f"cd /proc/$(cat {DIRECTORY}/samba/smbd.pid)/root; find srv -empty")
    assert sorted(found.split()) == ["srv/share/files/own", VERSIONS[1:]]


@pytest.mark.long
def test_reload_applies_users_and_disconnects_only_removed_ones(server: Server) -> None:
    alice, bob = server.session("alice%first"), server.session("bob%second")
    assert "blocks available" in listing(alice)
    assert "blocks available" in listing(bob)
    changed = ShareUser("alice", ALICE.uid, nt_hash("changed"))
    server.reload(shared(changed, ShareUser("carol", 1000, nt_hash("third"))))
    for login in ("alice%changed", "carol%third"):
        assert "blocks available" in server.ask(login, "ls")
    for login in ("alice%first", "bob%second"):
        assert "LOGON_FAILURE" in server.ask(login, "ls")
    block_until(lambda: "NT_STATUS" in listing(bob))
    assert "blocks available" in listing(alice)
    server.reload(shared())
    block_until(lambda: "NT_STATUS" in listing(alice))


@pytest.mark.long
def test_snapshots_appear_and_disappear_as_previous_versions(server: Server) -> None:
    snapshot = f"{VERSIONS}/20260102-030405"
    version = "@GMT-2026.01.02-03.04.05"
    server.host.sh(f"echo present >{FILES}/file")
    assert "@GMT" not in server.ask("alice%first", "allinfo file")
    server.host.sh(f"""
        mkdir -p {snapshot}; mount -t tmpfs -o mode=710,gid={smb.GROUP_ID} none {snapshot}
        mkdir -m 777 {snapshot}/files; echo former >{snapshot}/files/file
        mount -o remount,ro {snapshot}
    """)
    assert version in server.ask("alice%first", "allinfo file")
    assert "former\n" in server.ask("alice%first", f"get {version}/file -")
    server.host.sh(f"umount -l {snapshot}; rmdir {snapshot}")
    assert "@GMT" not in server.ask("alice%first", "allinfo file")
    assert "present\n" in server.ask("alice%first", "get file -")


@pytest.mark.long
def test_server_is_browsable_and_its_identity_is_fixed(server: Server) -> None:
    login = ("-s", "/dev/null", "-U", "alice%first")
    assert "Disk|docs|" in server.host.run("smbclient", *login, "-g", "-L", ADDRESS).stdout

    def call(command: str) -> str:
        return server.host.run("rpcclient", *login, ADDRESS, "-c", command, check=False).stdout

    assert f"S-1-5-21-4294967295-1-2309737967-{2 * ALICE.uid + 1000} " in call("lookupnames alice")
    assert "NT_STATUS_PASSWORD_RESTRICTION" in call("chgpasswd2 alice first another-one")
    assert "blocks available" in server.ask("alice%first", "ls")


@pytest.mark.long
def test_names_that_samba_also_knows_as_groups_or_sids_can_connect(server: Server) -> None:
    special = ("none", "s-1-5-7", "users")
    server.reload(shared(*(ShareUser(n, 3000 + i, ALICE.nt_hash) for i, n in enumerate(special))))
    for name in special:
        assert "blocks available" in server.ask(f"{name}%first", "ls"), name
