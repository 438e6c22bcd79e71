"""Prepares the index's data directory on its volume, and executes PostgreSQL.

The data directory is postgresql/MAJOR. A new or upgraded one is built as postgresql/new, and gets
its name only when it is complete and durable.
"""

import ctypes
import glob
import logging
import os
import re
import shutil
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Final, NoReturn

from vastskyd.directories import sync_directory
from vastskyd.model.protocol import object_units
from vastskyd.model.protocol.object_units import UnitSettings
from vastskyd.objects.cluster.unit import mounted_volume, read_settings, reporting
from vastskyd.objects.errors import ConfigError
from vastskyd.objects.index.database import TRUST_S
from vastskyd.objects.program.directory import lock_directory

ROLE: Final = "objects"
DATABASE: Final = "postgres"
UPGRADE_FILE: Final = "upgrade"
# The margin covers the clocks' different rates.
FENCE_WAIT_S = TRUST_S + 0.25
# Fedora builds its previous version without systemd support, so the unit would never be ready.
_UPGRADE_ONLY: Final = "pgsql/postgresql-*/bin"
_MAJOR: Final = re.compile(r"[1-9][0-9]{1,2}")
_ENVIRONMENT: Final = {"PATH": "/usr/bin:/bin", "LC_ALL": "C", "TZ": "UTC"}
_OUTPUT_CHARACTERS_MAX: Final = 1000
_HISTORY_FILE: Final = "index-history"
# ControlFileData.state and DB_SHUTDOWNED in PostgreSQL's src/include/catalog/pg_control.h.
_STATE: Final = slice(16, 20)
_SHUT_DOWN: Final = (1).to_bytes(4, sys.byteorder)
_MIB: Final = 1024 * 1024

# The local socket is in a directory that only root and the volume's units can reach.
_ACCESS_RULES: Final = f"""\
local all all trust
hostssl {DATABASE} {ROLE} all trust clientcert=verify-ca
"""
# ALTER SYSTEM can override these.
_DEFAULTS: Final = {
    "max_connections": "400",
    "shared_buffers": "32MB",
    "maintenance_work_mem": "16MB",
    "min_wal_size": "32MB",
    "max_parallel_workers_per_gather": "0",
    "max_logical_replication_workers": "0",
    "huge_pages": "off",
    "jit": "off",
    # Freed with the unit's IPC namespace, even after a kill.
    "dynamic_shared_memory_type": "sysv",
    # A gateway that has lost power must not keep its connections for hours.
    "tcp_keepalives_idle": "20",
    "tcp_keepalives_interval": "5",
    "tcp_keepalives_count": "4",
    "tcp_user_timeout": "60s",
    "log_checkpoints": "off",
    "log_line_prefix": "",
}

log = logging.getLogger(__name__)


def run(directory: Path, *, require_mount: bool) -> NoReturn:
    # The volume is mounted, so the previous server has been fenced, and cannot commit any more.
    serve_at_s = time.monotonic() + FENCE_WAIT_S
    os.umask(0o077)
    with reporting(directory / object_units.INDEX_PROBLEM_FILE):
        settings = read_settings(directory)
        index = _Index(mounted_volume(settings, require_mount=require_mount), settings.postgresql)
        history = _read(directory / object_units.HISTORY_FILE)
        if not (has_ended := index.has_ended(history)):
            index.record_history(b"")  # an upgrade shuts the server down before the wait
        command = [*index.prepare(new=settings.service.new), *_options(directory, settings)]
        if not has_ended:
            time.sleep(max(0.0, serve_at_s - time.monotonic()))
            index.record_history(history)
        (directory / object_units.INDEX_PROBLEM_FILE).unlink(missing_ok=True)
        notify = {name: value for name, value in os.environ.items() if name == "NOTIFY_SOCKET"}
        os.execve(command[0], command, _ENVIRONMENT | notify)  # noqa: S606


def _read(path: Path) -> bytes:
    with suppress(OSError), path.open("rb") as file:
        return file.read(256)
    return b""


def _options(directory: Path, settings: UnitSettings) -> list[str]:
    """Writes the server's configuration, and returns the options that nothing can override."""
    control, port = directory / object_units.CONTROL_DIRECTORY, settings.service.port
    space = os.statvfs(settings.mount)
    # Also bounds the recovery after a failover.
    wal_mib = min(max(space.f_blocks * space.f_frsize // 8 // _MIB, 32), 256)
    defaults = _DEFAULTS | {"max_wal_size": f"{wal_mib}MB"}
    (control / "postgresql.conf").write_text("".join(f"{k} = '{v}'\n" for k, v in defaults.items()))
    (control / "pg_hba.conf").write_text(_ACCESS_RULES)
    # PostgreSQL accepts only a key that no other user can read.
    shutil.copyfile(directory / object_units.IDENTITY_FILE, control / "identity.pem")
    (control / f".s.PGSQL.{port}.lock").unlink(missing_ok=True)
    fixed = {
        "config_file": control / "postgresql.conf",
        "hba_file": control / "pg_hba.conf",
        "ident_file": "/dev/null",
        "unix_socket_directories": control,
        "listen_addresses": "*",
        "port": port,
        "ssl": "on",
        "ssl_min_protocol_version": "TLSv1.3",
        "ssl_ca_file": directory / object_units.AUTHORITY_FILE,
        "ssl_cert_file": control / "identity.pem",
        "ssl_key_file": control / "identity.pem",
        "fsync": "on",
        "full_page_writes": "on",
        # A failed write ends the server, and systemd does not start it on a fenced head.
        "data_sync_retry": "off",
        "restart_after_crash": "off",
    }
    return [f"--{name}={value}" for name, value in fixed.items()]


def _call(*command: str | Path, cwd: Path, input: str = "") -> str:
    done = subprocess.run(
        command,
        cwd=cwd,
        env=_ENVIRONMENT,
        input=input,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
        check=False,
    )
    if done.returncode:
        output = done.stdout.strip()[-_OUTPUT_CHARACTERS_MAX:] or f"status {done.returncode}"
        raise ConfigError(f"{Path(command[0]).name} failed: {output}")
    return done.stdout


def _sync_file_system(directory: Path) -> None:
    """Reports write errors, unlike Rust's sync(1)."""
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        if ctypes.CDLL(None, use_errno=True).syncfs(descriptor):
            raise ConfigError(f"cannot flush {directory}: {os.strerror(ctypes.get_errno())}")
    finally:
        os.close(descriptor)


def installed_versions(patterns: tuple[str, ...]) -> dict[int, Path]:
    """Maps major versions to the directories of their programs."""
    found: dict[int, Path] = {}
    for pattern in patterns:
        for server in map(Path, sorted(glob.glob(f"{pattern}/postgres"))):
            if match := re.search(r"\) ([0-9]+)", _call(server, "--version", cwd=Path("/"))):
                found.setdefault(int(match[1]), server.parent)
    return found


class _Index:
    def __init__(self, volume: Path, patterns: tuple[str, ...]) -> None:
        self._volume = volume
        self._root = volume / "postgresql"
        self._staging = self._root / "new"
        self._installed = installed_versions(patterns)

    def prepare(self, *, new: bool) -> list[str]:
        """Returns the command that starts the server."""
        if not (new or self._majors()):
            raise ConfigError(
                f"the index in {self._root} is missing; restore its volume from a snapshot or a"
                " backup"
            )
        # All of the server's processes inherit the lock.
        os.set_inheritable(lock_directory(self._root), True)
        self._remove_staging()
        if not self._majors():
            self._create()
        if (self._volume / UPGRADE_FILE).exists():
            self._try_upgrade()
        *replaced, major = self._majors()
        for each in replaced:  # an outdated index must never start
            (self._root / str(each)).rename(self._root / f"{each}.old")
        if self._programs(major).match(_UPGRADE_ONLY):
            raise ConfigError(
                f"this head's PostgreSQL {major} can only upgrade the index; write the new major"
                f" version to {self._volume / UPGRADE_FILE}, or install a complete server {major}"
            )
        return [str(self._programs(major) / "postgres"), "-D", str(self._open(major))]

    def has_ended(self, history: bytes) -> bool:
        """Returns whether the previous server has shut down, and so answers no more queries.

        A server durably changes that state before it accepts a connection. After a rollback or a
        restore, which change the volume's history, the state is that of an earlier server.
        """
        if not (history and self._majors()) or _read(self._volume / _HISTORY_FILE) != history:
            return False
        return _read(self._root / f"{self._majors()[-1]}/global/pg_control")[_STATE] == _SHUT_DOWN

    def record_history(self, history: bytes) -> None:
        path = self._volume / _HISTORY_FILE
        path.unlink(missing_ok=True)
        if history:
            with suppress(OSError):  # on a full volume, the next server waits too
                path.write_bytes(history)

    def _majors(self) -> list[int]:
        names = (path.name for path in self._root.glob("*"))
        return sorted(int(name) for name in names if _MAJOR.fullmatch(name))

    def _programs(self, major: int) -> Path:
        if major not in self._installed:
            present = " and ".join(map(str, sorted(self._installed))) or "none"
            raise ConfigError(
                f"the index needs PostgreSQL {major}, but this head has {present}; install that"
                f" version (on Debian: postgresql-{major})"
            )
        return self._installed[major]

    def _open(self, major: int) -> Path:
        """Returns the data directory, after removing an old lock file, whose PID may have been
        reused. The lock on the directory proves that no server uses it."""
        data = self._root / str(major)
        if not all((data / name).exists() for name in ("PG_VERSION", "global/pg_control")):
            raise ConfigError(
                f"the index in {data} is damaged; restore its volume from a snapshot or a backup"
            )
        (data / "postmaster.pid").unlink(missing_ok=True)
        return data

    def _remove_staging(self) -> None:
        if self._staging.exists():
            shutil.rmtree(self._staging)

    def _initialize(self, major: int) -> None:
        options = "--username=postgres --auth=trust --locale=C --encoding=UTF8 --data-checksums"
        initdb = self._programs(major) / "initdb"
        _call(initdb, *options.split(), "--no-sync", self._staging, cwd=self._root)

    def _run_alone(self, major: int, data: Path, statements: str = "") -> None:
        """Recovers the server if necessary, runs the statements, and shuts it down cleanly."""
        server = self._programs(major) / "postgres"
        options = ("--single", "-D", data, "--exit_on_error=on", "--shared_buffers=16MB", DATABASE)
        _call(server, *options, cwd=self._root, input=statements)

    def _publish(self, major: int) -> None:
        _sync_file_system(self._staging)
        self._staging.rename(self._root / str(major))
        sync_directory(self._root)

    def _create(self) -> None:
        if not self._installed:
            raise ConfigError("PostgreSQL is not installed on this head")
        major = max(self._installed)
        log.info("Creating the index with PostgreSQL %d.", major)
        self._initialize(major)
        grant = f"CREATE ROLE {ROLE} LOGIN\nGRANT CREATE ON DATABASE {DATABASE} TO {ROLE}\n"
        self._run_alone(major, self._staging, grant)
        self._publish(major)

    def _try_upgrade(self) -> None:
        """Upgrades the index, again if interrupted. After a failure, the old version starts."""
        request, failure = self._volume / UPGRADE_FILE, self._volume / f"{UPGRADE_FILE}.failed"
        failure.unlink(missing_ok=True)
        try:
            with request.open(errors="replace") as file:
                self._upgrade(self._majors()[-1], file.read(16).strip())
        except (ConfigError, OSError) as error:
            log.error("The index was not upgraded: %s", error)
            self._remove_staging()
            failure.write_text(f"{error}\n")
        request.unlink()

    def _upgrade(self, old: int, wanted: str) -> None:
        if not _MAJOR.fullmatch(wanted) or int(wanted) < old:
            raise ConfigError(f"{wanted!r} is not a major version after {old}")
        if (new := int(wanted)) == old:
            return
        log.info("Upgrading the index from PostgreSQL %d to %d.", old, new)
        self._initialize(new)
        data = self._open(old)
        self._run_alone(old, data)
        # The servers' sockets are in the working directory, which no other user can enter.
        _call(
            self._programs(new) / "pg_upgrade",
            *("--old-bindir", self._programs(old), "--old-datadir", data),
            *("--new-bindir", self._programs(new), "--new-datadir", self._staging),
            *("--username", "postgres"),
            cwd=self._root,
        )
        (self._root / "delete_old_cluster.sh").unlink(missing_ok=True)
        shutil.copy(data / "postgresql.auto.conf", self._staging)
        self._publish(new)
