"""Runs restic commands on one repository of a target."""

import io
import os
import re
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from datetime import UTC, datetime, timedelta
from functools import cache, partial
from pathlib import Path
from typing import Final

import msgspec

from vastskyd.backups import sandbox
from vastskyd.backups.failures import (
    DamagedLockError,
    explain,
    is_about_locking,
    is_about_one_file,
    may_be_about_locking,
)
from vastskyd.backups.folder import hold, on_folder
from vastskyd.backups.listing import Snapshot, decode_snapshots
from vastskyd.backups.process import Limits, Process
from vastskyd.model.backup_access import BackupAccess, target_kind
from vastskyd.model.errors import (
    DECODE_ERRORS,
    BusyError,
    DamagedError,
    DeviceError,
    NotFoundError,
    VastskyError,
)
from vastskyd.model.record import Record
from vastskyd.model.units import MIB

VERSION_MIN: Final = (0, 18)
OUTPUT_MAX_BYTES: Final = 64 * MIB
_LOCKS_MAX: Final = 64
_LOCK_LIFETIME: Final = timedelta(minutes=30)
_INHERITED: Final = ("PATH", "TMPDIR", "SSL_CERT_FILE", "SSL_CERT_DIR", "GOMAXPROCS")
_PROXIES: Final = ("http_proxy", "https_proxy", "no_proxy", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY")
_IGNORE_DEVICES: Final = "device-id-for-hardlinks"
_OWN_FILES: Final = "/proc/self/fd"
# Unless another operation has just removed the file.
_SKIPPED: Final = re.compile(r'Ignoring "([0-9a-f]{64})": (?!.*(does not exist|no such file))')


class _Lock(Record):
    hostname: str
    pid: int
    time: datetime


class _Files(ExitStack):
    """The descriptors that restic inherits."""

    def __init__(self) -> None:
        super().__init__()
        self.fds: list[int] = []

    def inherit(self, fd: int) -> str:
        self.callback(os.close, fd)
        self.fds.append(fd)
        return f"{_OWN_FILES}/{fd}"

    def secret(self, text: str) -> str:
        path = self.inherit(fd := os.memfd_create("secret"))
        os.fchmod(fd, 0o600)
        os.write(fd, f"{text}\n".encode())
        return path


class Repository:
    """The restic repository `name` below a target's URL."""

    def __init__(
        self, access: BackupAccess, name: str, limits: Limits, cache_dir: Path | None
    ) -> None:
        self._access = access
        self._name = name
        self._limits = limits
        self._cache_dir = cache_dir

    @contextmanager
    def start(
        self,
        *arguments: str,
        cwd: str = "/",
        writes_cwd: bool = False,
        waits_for_source: Callable[[], bool] = bool,
        lock_is_optional: bool = False,
    ) -> Iterator[Process]:
        """Starts a command. It is stopped when the context exits or the calling thread dies."""
        self._limits.check_cancelled()
        program, features = find_restic()
        # restic would hand the terminal to ssh. Otherwise a new session is avoided, because the
        # kernel schedules it as a group of its own, regardless of the caller's priority.
        uses_ssh = target_kind(self._access.url) == "sftp"
        with _Files() as files:
            # Only `init` would succeed in an empty mount point.
            opening = partial(hold, needs_catalog=arguments[0] == "init")
            folder = on_folder(self._access, self._limits, opening)
            location = self._access.url.rstrip("/") if folder is None else files.inherit(folder)
            options, environment = self._settings(files, features, location)
            # restic often exits before it has passed on why ssh failed (startClient in
            # internal/backend/sftp/sftp.go).
            ssh_log = files.secret("") if uses_ssh else os.devnull
            wrapper = self._ssh_wrapper(files, ssh_log) if uses_ssh else ()
            confine = self._sandbox(files, program, cwd, folder, writes_cwd)
            try:
                child = subprocess.Popen(
                    ["setpriv", "--pdeathsig=TERM", "--", *wrapper, program, *options, *arguments],
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.PIPE,
                    stderr=subprocess.PIPE,
                    cwd=cwd,
                    env=environment,
                    pass_fds=files.fds,
                    preexec_fn=confine,  # noqa: PLW1509
                    start_new_session=uses_ssh,
                    process_group=None if uses_ssh else 0,
                )
            except (OSError, subprocess.SubprocessError) as error:
                raise DeviceError(f"cannot start restic: {error}") from None
            is_unlock = arguments[0] == "unlock"
            supervision = (waits_for_source, ssh_log, location, lock_is_optional, is_unlock)
            yield files.enter_context(Process(child, self._access, self._limits, *supervision))

    def run(self, *arguments: str, limit_bytes: int = OUTPUT_MAX_BYTES, cwd: str = "/") -> bytes:
        with self.start(*arguments, cwd=cwd) as process:
            return read_all(process, limit_bytes)

    def ids(self, kind: str) -> set[str]:
        """Returns the names of the target's snapshots or locks."""
        output = self.run("list", kind, "--no-lock").decode(errors="replace")
        return set(re.findall(r"(?m)^[0-9a-f]{64}$", output))

    def snapshots(self, *ids: str) -> tuple[list[Snapshot], list[str]]:
        """Returns the snapshots, and the paths below the target of those that cannot be read."""
        try:
            return self._list_snapshots(ids)
        except VastskyError as error:
            if not is_about_one_file(error):
                raise
            # Since 0.20, restic lists nothing if it cannot load one file (runSnapshots).
            present = self.ids("snapshots")
        found, failed = self._list_in_halves(sorted(present.intersection(ids) if ids else present))
        if failed:  # unless another operation has just removed the file
            failed = sorted(set(failed) & {self._path_of(each) for each in self.ids("snapshots")})
        return found, failed

    def _list_in_halves(self, ids: Sequence[str]) -> tuple[list[Snapshot], list[str]]:
        """Isolates the files that restic cannot load, in fewer than two runs per file."""
        found: list[Snapshot] = []
        failed: list[str] = []
        for half in filter(None, (ids[: len(ids) // 2], ids[len(ids) // 2 :])):
            try:
                snapshots, unreadable = self._list_snapshots(half)
            except VastskyError as error:
                if not is_about_one_file(error):
                    raise
                is_single = len(half) == 1
                snapshots, unreadable = (
                    ([], [self._path_of(half[0])]) if is_single else self._list_in_halves(half)
                )
            found += snapshots
            failed += unreadable
        return found, failed

    def _path_of(self, snapshot: str) -> str:
        return f"{self._name}/snapshots/{snapshot}"

    def _list_snapshots(self, ids: Sequence[str]) -> tuple[list[Snapshot], list[str]]:
        with self.start("snapshots", "--json", "--no-lock", *ids) as process:
            output = read_all(process, OUTPUT_MAX_BYTES)
            # restic reports success with an empty list in this case (cmd/restic/find.go).
            if any(line.startswith("could not load snapshots") for line in process.messages):
                raise explain(self._access, 1, process.messages)
        skipped = sorted(found[1] for found in map(_SKIPPED.match, process.messages) if found)
        return decode_snapshots(output), [self._path_of(each) for each in skipped]

    def locking[T](self, action: Callable[[], T]) -> T:
        """Runs an action that locks the repository, removing stale and damaged locks if they
        prevent it."""
        for _ in ("stale", "damaged"):  # restic reports only the first that it finds
            try:
                return action()
            except BusyError as error:
                if not is_about_locking(error) or not self._unlock(error):
                    raise
        return action()

    def reading[T](self, action: Callable[[Sequence[str]], T], despite_locks: bool = False) -> T:
        """Runs an action with a lock, which keeps a prune from moving its data, or without one if
        the target does not store it. `despite_locks` also ignores the locks of other operations.
        The action receives restic's options, and starts from the beginning each time."""
        try:
            return self.locking(lambda: action(()))
        except VastskyError as error:
            is_respected = isinstance(error, BusyError) and not despite_locks
            if is_respected or not may_be_about_locking(error):
                raise
        # restic verifies all data that it returns, so a prune can only make data seem missing.
        # Unlike damage, that is gone once restic has loaded the new index.
        with suppress(DamagedError):
            return action(("--no-lock",))
        return action(("--no-lock",))

    def _unlock(self, error: BusyError) -> bool:
        """Returns whether another attempt may succeed. Raises the target's refusal to remove a
        lock, because waiting does not help then.

        `restic unlock` tests whether a local lock's process exists by sending it SIGHUP
        (internal/restic/lock_unix.go). After a reboot, another program may have that PID."""
        if len(ids := self.ids("locks")) > _LOCKS_MAX:
            return False
        damaged = set()
        for each in ids:
            try:
                encoded = self.run("cat", "lock", "--no-lock", each, limit_bytes=MIB)
                lock = msgspec.json.decode(encoded, type=_Lock)
            except (DamagedError, NotFoundError, *DECODE_ERRORS):  # or removed meanwhile
                damaged.add(each)
                continue
            if lock.hostname == socket.gethostname() and _would_signal_stranger(lock):
                return False
        self._remove_locks()
        # restic has tried to read it for 35 s, so it is not still being written. While it exists,
        # no other process can acquire a lock.
        if isinstance(error, DamagedLockError):
            if not self.ids("locks") <= damaged:
                return False
            self._remove_locks("--remove-all")
        return True

    def _remove_locks(self, *options: str) -> None:
        with self.start("unlock", *options, lock_is_optional=True) as process:
            process.finish()

    def _sandbox(
        self, files: _Files, program: str, cwd: str, folder: int | None, writes_cwd: bool
    ) -> Callable[[], None] | None:
        if not self._limits.confined:
            return None
        certificates = ":".join(os.environ.get(f"SSL_CERT_{each}", "") for each in ("FILE", "DIR"))
        readable = (program, cwd.rstrip("/"), *certificates.split(":"))
        writable = [folder or "", tempfile.gettempdir(), str(self._cache_dir or "")]
        writable += [cwd] if writes_cwd else []
        return sandbox.prepare(files, filter(None, readable), filter(None, writable))

    def _settings(
        self, files: _Files, features: frozenset[str], location: str
    ) -> tuple[list[str], dict[str, str]]:
        """Returns restic's options and environment. No secret is an argument or a file on disk."""
        access = self._access
        environment = {name: os.environ.get(name, "") for name in (*_INHERITED, *_PROXIES)} | {
            "PWD": "/proc/self/cwd",  # the view has no other path that restic may use
            "RESTIC_REPOSITORY": f"{location}/{self._name}",
            "RESTIC_PASSWORD_FILE": files.secret(access.password),
            "RESTIC_PROGRESS_FPS": "2",
            "AWS_ACCESS_KEY_ID": access.s3_access_key,
            "AWS_SECRET_ACCESS_KEY": access.s3_secret_key,
            "AWS_DEFAULT_REGION": access.s3_region,
            "RESTIC_REST_USERNAME": access.rest_user,
            "RESTIC_REST_PASSWORD": access.rest_password,
        }
        # Each mount has a new device number, which would make restic store all directories again.
        # It rejects unknown features.
        if _IGNORE_DEVICES in features:
            environment["RESTIC_FEATURES"] = _IGNORE_DEVICES
        options = ["--no-cache"]
        if self._cache_dir is not None:
            options = [f"--cache-dir={self._cache_dir.absolute()}", "--cleanup-cache"]
        if self._limits.rate_max_kib_s:
            options.append(f"--limit-upload={self._limits.rate_max_kib_s}")
        if access.ca_certificate:
            options.append(f"--cacert={files.secret(access.ca_certificate)}")
        return options, {name: value for name, value in environment.items() if value}

    def _ssh_wrapper(self, files: _Files, log: str) -> tuple[str, ...]:
        """Returns the command that wraps restic. ssh closes inherited descriptors, so it opens
        restic's, whose PID a shell inserts."""
        if shutil.which("ssh") is None:
            raise DeviceError("sftp targets need ssh", hint="install the package openssh-client")
        settings = {
            "BatchMode": "yes",
            "IdentitiesOnly": "yes",
            "IdentityFile": files.secret(self._access.ssh_key),
            "StrictHostKeyChecking": "yes",
            "UserKnownHostsFile": files.secret(self._access.ssh_known_hosts),
            "GlobalKnownHostsFile": os.devnull,
            "UpdateHostKeys": "no",
            "ConnectTimeout": max(1, round(self._limits.patience_s / 2)),
            "ServerAliveInterval": max(1, round(self._limits.patience_s / 4)),
        }
        words = [f"-E{log}", "-Fnone", *(f"-o{name}={value}" for name, value in settings.items())]
        arguments = " ".join(words).replace(_OWN_FILES, "/proc/$$/fd")
        return "sh", "-c", f'exec "$0" "--option=sftp.args={arguments}" "$@"'


def read_all(process: Process, limit_bytes: int) -> bytes:
    output = bytearray()
    while content := process.read(io.DEFAULT_BUFFER_SIZE * 8):
        output += content
        if len(output) > limit_bytes:
            raise DamagedError(f"the repository returned more than {limit_bytes} bytes of metadata")
    process.finish()
    return bytes(output)


def read_lines(process: Process) -> Iterator[bytes]:
    """Yields the output's lines; very long ones are split."""
    reader = io.BufferedReader(process)
    try:
        yield from iter(lambda: reader.readline(MIB), b"")
    finally:
        with suppress(ValueError):
            reader.detach()


def find_restic() -> tuple[str, frozenset[str]]:
    """Returns the path of a supported restic, and the names of its feature flags."""
    program = shutil.which("restic")
    if program is None:
        raise DeviceError("backups need restic", hint="install the package restic on this host")
    return program, _features(program)


@cache
def _features(program: str) -> frozenset[str]:
    _check_version(program)
    return frozenset(re.findall(r"(?m)^[a-z0-9-]+", _ask(program, "features")))


def _ask(program: str, command: str) -> str:
    try:
        done = subprocess.run([program, command], capture_output=True, timeout=120, check=False)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise DeviceError(f"cannot run {program}: {error}", hint="reinstall restic") from None
    return done.stdout.decode(errors="replace")


def _check_version(program: str) -> None:
    found = re.match(r"restic (\d+)\.(\d+)", _ask(program, "version"))
    version = (int(found[1]), int(found[2])) if found else (0, 0)
    if version < VERSION_MIN:
        raise DeviceError(
            "backups need restic {}.{} or later, and {} is {}".format(
                *VERSION_MIN, program, "version {}.{}".format(*version) if found else "unknown"
            ),
            hint="install a newer restic, such as that of Debian 13",
        )


def _would_signal_stranger(lock: _Lock) -> bool:
    if datetime.now(UTC) - lock.time > _LOCK_LIFETIME:  # restic tests the age first
        return False
    try:
        return Path(f"/proc/{lock.pid}/comm").read_bytes() != b"restic\n"
    except OSError:
        return lock.pid <= 0  # kill(2) would signal a group
