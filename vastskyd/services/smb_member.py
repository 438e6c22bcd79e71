"""Runs winbindd and smbd for a share in a domain, as the main process of vastsky-smb@.service.

vastskyd copies this file to the share's settings, so it may use only the standard library.

smbd starts only when a domain controller has accepted the account. Clients keep retrying a refused
connection, but report a refused login to their programs.
"""

import fcntl
import json
import os
import re
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path

_SETTINGS = Path("/run/settings/domain.json")
_FILES = "/srv/share/files"
_RESOLVER = Path("/run/samba/resolv.conf")
_DNS_QUERY = struct.pack("!6Hx2H", 1, 0, 1, 0, 0, 0, 6, 1)  # the root's SOA, without recursion
_CONFIGURATION = "--configfile=/etc/smb.conf"
_SIOCGIFFLAGS, _IFF_UP = 0x8913, 1
_POLL_S = 0.25
_RETRY_S = 5.0
_PING_S = 10.0
_LOGIN_S = 300.0
_COMMAND_S = 20.0
_PATIENCE_S = 10.0
_REFUSED = re.compile(
    r"ACCESS_DENIED|LOGON_FAILURE|NO_TRUST|ACCOUNT_|INVALID_CREDENTIALS|logon is inv"
)


class Member:
    def __init__(self, runtime: Path) -> None:
        self._runtime = runtime
        self._servers: dict[str, subprocess.Popen[bytes]] = {}
        self._joins: list[str] = []
        self._dns: list[str] = []
        self._version = self._published = ""
        self._check_due_s = self._login_due_s = 0.0
        self._failing_since_s: float | None = None
        self._began_offline: bool | None = None

    def step(self) -> None:
        for name, process in self._servers.items():
            if process.poll() is not None:
                self._fail(f"{name} has stopped with status {process.returncode}")
                self._restart_winbind()
        if _is_link_up():
            self._apply_settings()
            if time.monotonic() >= self._check_due_s:
                self._choose_dns()
                self._check()

    def _fail(self, message: str) -> None:
        """Lets systemd restart the unit, unless that would disconnect clients."""
        if "smbd" not in self._servers or self._servers["smbd"].poll() is not None:
            sys.exit(message)
        sys.stderr.write(f"{message}\n")
        time.sleep(_RETRY_S)

    def _apply_settings(self) -> None:
        settings = json.loads(_SETTINGS.read_bytes())
        joins = [settings["join"]]
        if settings["previous"] and time.time() < settings["previous_until_s"]:
            joins.insert(0, settings["previous"])
        if joins != self._joins:
            # Samba accepts tickets for the last three passwords (secrets_store_JoinCtx).
            for each in (joins[0], joins[-1], joins[-1]) if self._joins else joins:
                if error := self._import(each):
                    self._fail(f"cannot import the join file: {error}")
                    return
            self._joins = joins
        if settings["version"] != self._version:
            self._dns = settings["dns"]
            self._choose_dns()
            if self._version:
                _error_of("net", "cache", "flush")  # it lists the failed controllers
            self._version, self._failing_since_s = settings["version"], None
            self._check_due_s = self._login_due_s = 0.0
            self._restart_winbind()

    def _choose_dns(self) -> None:
        """Lists a server that answers first. Each of Samba's many lookups waits for a dead one."""
        best = next(filter(_answers_dns, self._dns), None)
        self._dns.sort(key=lambda each: each != best)
        new = _RESOLVER.with_suffix(".new")
        servers = "".join(f"nameserver {each}\n" for each in self._dns)
        new.write_text(f"{servers}options timeout:1\n", "ascii")
        new.replace(_RESOLVER)

    def _import(self, join: str) -> str:
        path = self._runtime / "private/join"
        path.touch(0o600)
        path.write_bytes(f"\ufeff{join}\0".encode("utf-16-le"))
        error = _error_of("net", _CONFIGURATION, "offlinejoin", "requestodj", f"loadfile={path}")
        path.unlink()
        return error

    def _restart_winbind(self) -> None:
        if old := self._servers.get("winbindd"):
            with suppress(ProcessLookupError):
                os.killpg(old.pid, signal.SIGKILL)
            old.wait()
        self._start("winbindd")
        self._began_offline = None

    def _start(self, name: str) -> None:
        options = ("--foreground", "--no-process-group", f"--log-basename={self._runtime}")
        command = (f"/usr/sbin/{name}", _CONFIGURATION, *options)
        self._servers[name] = subprocess.Popen(command, start_new_session=True)

    def _check(self) -> None:
        """A ping is cheaper than a login, but does not notice a changed password."""
        began_s = time.monotonic()
        logs_in = began_s >= self._login_due_s
        error = _error_of("wbinfo", "--check-secret" if logs_in else "--ping-dc")
        if self._began_offline is None:
            if "WINBIND_NOT_AVAILABLE" in error and self._published != f"{self._version} ok":
                return  # it is still starting
            self._began_offline = bool(error)
        if error:
            self._login_due_s = 0.0
            self._failing_since_s = self._failing_since_s or began_s
            if began_s >= self._failing_since_s + _PATIENCE_S:
                self._publish_failure(error)
                self._check_due_s = time.monotonic() + _RETRY_S
            return
        if self._began_offline:
            # It looks up the domain of the ID range only once (wb_parent_idmap_setup_send).
            self._restart_winbind()
            self._began_offline, self._failing_since_s = False, None
            return
        self._failing_since_s, self._check_due_s = None, began_s + _PING_S
        if logs_in:
            self._login_due_s = began_s + _LOGIN_S
        if "smbd" not in self._servers:
            self._start("smbd")
        if _is_listening():
            self._publish("ok", "users can log in")
        else:
            self._check_due_s = 0.0

    def _publish_failure(self, error: str) -> None:
        """winbindd treats a controller that refuses the account as missing, and caches that in the
        lock directory."""
        with tempfile.TemporaryDirectory(dir=self._runtime) as empty:
            error += "; " + _error_of("net", f"--option=lock directory={empty}", "ads", "testjoin")
        self._publish("refused" if _REFUSED.search(error) else "unreachable", error)

    def _publish(self, result: str, details: str) -> None:
        """Uses a symbolic link, which vastskyd can read without trusting this unit."""
        if (text := f"{self._version} {result}") != self._published:
            sys.stderr.write(f"domain controller: {result}: {details}\n")
            (self._runtime / "trust.new").symlink_to(text)
            (self._runtime / "trust.new").replace(self._runtime / "trust")
            self._published = text


def _error_of(*command: str) -> str:
    try:
        done = subprocess.run(command, capture_output=True, timeout=_COMMAND_S, check=False)
    except subprocess.TimeoutExpired:
        return f"{command[0]} has timed out"
    output = " ".join((done.stdout + done.stderr).decode(errors="replace").split())
    return f"status {done.returncode}: {output}" if done.returncode else ""


def _answers_dns(server: str) -> bool:
    family = socket.AF_INET6 if ":" in server else socket.AF_INET
    with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as client:
        client.settimeout(0.5)
        client.connect((server, 53))
        client.send(_DNS_QUERY)
        return bool(client.recv(512))
    return False


def _is_link_up() -> bool:
    with socket.socket(type=socket.SOCK_DGRAM) as any_socket, suppress(OSError):
        reply = fcntl.ioctl(any_socket, _SIOCGIFFLAGS, struct.pack("40s", b"service"))
        return bool(struct.unpack_from("H", reply, 16)[0] & _IFF_UP)
    return False  # the link was deleted with its parent


def _is_listening() -> bool:
    return b":01BD 00000000:0000 0A " in Path("/proc/net/tcp").read_bytes()


def _first_acl() -> bytes:
    """Returns O:BAG:BAD:PAI(A;OICI;FA;;;BA) as version 1 of xattr_NTACL in Samba's xattr.idl."""
    administrators = struct.pack("<2B5xB2I", 1, 2, 5, 32, 544)
    entry = struct.pack("<2BHI", 0, 0x03, 8 + len(administrators), 0x1F01FF) + administrators
    acl = struct.pack("<2HI", 2, 8 + len(entry), 1) + entry
    # The offsets of the owner, the group and the two ACLs count from the start of the attribute.
    descriptor = struct.pack("<2H4I", 1, 0x9404, 28, 44, 0, 60) + 2 * administrators + acl
    return struct.pack("<2HI", 1, 1, 0x20000) + descriptor


def _store_first_acl() -> None:
    """Samba's default ACL lacks the flag for automatic inheritance. New files would get explicit
    copies of their folder's entries, which a later revocation does not remove."""
    try:
        with suppress(FileExistsError):
            os.setxattr(_FILES, "user.NTACL", _first_acl(), os.XATTR_CREATE)
    except OSError as error:  # a full volume must still be served
        sys.stderr.write(f"cannot store the top folder's ACL: {error.strerror}\n")


def main(runtime: str) -> None:
    os.environ.update(SMB_CONF_PATH="/etc/smb.conf", KRB5RCACHEDIR=f"{runtime}/private")
    # The link comes up only when this unit has started.
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.sendto(b"READY=1", os.environ.pop("NOTIFY_SOCKET"))
    _store_first_acl()
    member = Member(Path(runtime))
    while True:
        member.step()
        time.sleep(_POLL_S)


if __name__ == "__main__":
    main(sys.argv[1])
