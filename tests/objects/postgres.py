"""A private PostgreSQL server on loopback."""

import contextlib
import itertools
import os
import pwd
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.free_port import free_port
from tests.stages import check_packages
from tests.waiting import block_until, has_exited

# The server is not a child of the tests, and stops when its input closes, even if they are killed.
# SIGQUIT is an immediate shutdown, after which the server recovers as after a crash.
SUPERVISOR = '"$@" & read -r _; kill -QUIT $!; wait'


def find_programs() -> Path:
    """VASTSKY_TEST_POSTGRESQL selects the directory of another version."""
    check_packages("postgresql")
    if chosen := os.environ.get("VASTSKY_TEST_POSTGRESQL"):
        return Path(chosen)
    found = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"))
    if not found:
        pytest.skip("initdb is missing: apt install postgresql")
    return found[-1].parent


class Postgres:
    def __init__(self, directory: Path) -> None:
        self.bin = find_programs()
        self.data = directory / "data"
        self.port = free_port()
        self._databases = itertools.count()
        self._supervisor = None
        self._as_user = {"cwd": "/"}
        if os.geteuid() == 0:  # PostgreSQL refuses to run as root.
            nobody = pwd.getpwnam("nobody")
            os.chown(directory, nobody.pw_uid, nobody.pw_gid)
            self._as_user |= {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}

    def run(self, program: str, *args: object, check: bool = True) -> subprocess.CompletedProcess:
        command = [self.bin / program, *map(str, args)]
        done = subprocess.run(command, capture_output=True, text=True, check=False, **self._as_user)
        assert not (check and done.returncode), done.stderr
        return done

    def url(self, database: str = "postgres") -> str:
        return f"postgresql://test@127.0.0.1:{self.port}/{database}"

    def sql(self, statement: str, url: str | None = None) -> str:
        return self.run("psql", "-XAtc", statement, url or self.url()).stdout.strip()

    def new_database(self) -> str:
        name = f"store{next(self._databases)}"
        self.sql(f"CREATE DATABASE {name}")
        return self.url(name)

    def start(self, *settings: str) -> None:
        settings = (
            *(f"port={self.port}", "listen_addresses=127.0.0.1", "unix_socket_directories="),
            *("shared_buffers=16MB", "logging_collector=on", *settings),
        )
        server = [self.bin / "postgres", "-D", self.data, *(f"--{each}" for each in settings)]
        self._supervisor = subprocess.Popen(
            ["setsid", "-f", "sh", "-c", SUPERVISOR, "sh", *server],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            **self._as_user,
        )
        self._supervisor.wait()
        block_until(lambda: not self.run("pg_isready", "-d", self.url(), check=False).returncode)

    def crash(self) -> None:
        if self._supervisor:
            pid = int((self.data / "postmaster.pid").read_text().split()[0])
            self._supervisor.stdin.close()
            self._supervisor = None
            block_until(lambda: has_exited(pid))

    def fence(self) -> None:
        """Commits hang from now on while queries still work, as on a fenced volume."""
        self.sql("ALTER SYSTEM SET synchronous_standby_names = 'absent'")
        self.sql("SELECT pg_reload_conf()")


@contextlib.contextmanager
def running_postgres(*settings: str, copy_of: Postgres | None = None) -> Iterator[Postgres]:
    directory = Path(tempfile.mkdtemp(prefix="vastsky-postgres-"))
    try:
        server = Postgres(directory)
        if copy_of:
            server.run("pg_basebackup", "-d", copy_of.url(), "-D", server.data, "-N", "-c", "fast")
        else:
            server.run("initdb", "-D", server.data, "-U", "test", "-A", "trust", "-N", "-E", "UTF8")
        try:
            server.start(*settings)
            yield server
        finally:
            server.crash()
    finally:
        shutil.rmtree(directory)
