"""Translates restic's exit status and messages into errors that name the next step.

restic passes on a server's free text instead of its error code. That text selects the message, but
what is tried next depends on the request that failed, which restic names itself.
"""

import re
from collections.abc import Sequence
from contextlib import suppress
from typing import Final, NamedTuple

import msgspec

from vastskyd.model.backup_access import BackupAccess
from vastskyd.model.errors import (
    DECODE_ERRORS,
    BusyError,
    DamagedError,
    DeniedError,
    DeviceError,
    NoSpaceError,
    NotFoundError,
    UnreachableError,
    VastskyError,
)

NO_REPOSITORY_STATUS: Final = 10
_LOCKED_STATUS: Final = 11
NOT_REMOVED: Final = r"unable to remove \S+ from the repository"
_DETAIL_LENGTH_MAX: Final = 400
# The reports of internal/backend/retry, such as "Save(<data/1f>) failed" and "List(lock) failed".
_FAILED_REQUEST: Final = re.compile(r"(\w+)\(<?([a-z]+).*?\) (?:returned error|failed:)")
_NO_LOCK: Final = re.compile(r"unable to create lock|invalid lock file|to refresh (stale )?lock")


class NoRepositoryError(NotFoundError):
    """restic found no repository at the location."""


class NotWritableError(DeniedError):
    """The target refused an operation, and may still allow reading."""


class DamagedLockError(BusyError):
    """restic cannot read a lock, which then blocks all others and never expires."""


class _RunError(Exception):
    """What failed in a run of restic. It is the `__cause__` of the error that explains the run."""

    def __init__(self, status: int | None, lines: Sequence[str]) -> None:
        super().__init__(f"restic's exit status: {status}")
        self.is_specific = status not in (None, 1)
        self.requests = {found.groups() for found in map(_FAILED_REQUEST.match, lines) if found}
        self.is_about_locking = (
            status == _LOCKED_STATUS
            or any(kind == "lock" for _, kind in self.requests)
            or any(map(_NO_LOCK.search, lines))
        )


class _Cause(NamedTuple):
    pattern: str
    kind: type[VastskyError]
    state: str
    hint: str


_REPAIR: Final = "run `vastskyctl backup verify VOLUME --repair`, and then create a backup"
_FULL: Final = (
    r"no space left|quota ?exceeded|insufficient storage|minimum free drive|storage ?full"
)
_UNREACHABLE: Final = _Cause(
    r"connection (refused|reset|closed|lost|timed out)|no route to host|network is unreachable"
    r"|no such host|could not resolve|dial tcp|timeout|ssh command exited|host is down"
    r"|stale (nfs )?file handle|not connected|unable to start the sftp session",
    UnreachableError,
    "is unreachable",
    "check the server and the network, then try again",
)
# Retrying cannot help with these. The first match counts.
_PERMANENT: Final = (
    _Cause(r"bucket does not exist", NoRepositoryError, "has no backup catalog", "check the URL"),
    _Cause(
        r"restic-temp-pack",
        DeviceError,
        "cannot be written, because restic cannot create temporary files",
        "free space in this host's temporary directory",
    ),
    _Cause(
        rf"(Save\(<lock/|unable to create lock).*({_FULL})",
        NoSpaceError,
        "is full",
        "add space, raise its quota, or remove files that are not part of the target: even deleting"
        " or pruning backups needs space for a lock",
    ),
    _Cause(_FULL, NoSpaceError, "is full", "add space, or delete backups and prune the target"),
    _Cause(
        r"host key verification failed",
        DeniedError,
        "has an unknown SSH host key",
        "check the server's key, and add the target again with the output of ssh-keyscan",
    ),
    _Cause(
        r"x509: ",
        DeniedError,
        "has a TLS certificate that is not trusted",
        "check the host name, or add the target again with its CA certificate",
    ),
    _Cause(
        r"permission denied \(|load key |signature we calculated|signature ?does ?not ?match"
        r"|access ?key(?! is read-only)|\(401\)|<config/>.*400 Bad Request",
        DeniedError,
        "rejected the credentials",
        "add the target again with valid credentials",
    ),
    _Cause(
        r"read-only file system|key is read-only|permission denied|operation not permitted"
        r"|access ?denied|not authorized to perform|\(403\)",
        NotWritableError,
        "is read-only or denies access",
        "check its permissions, credentials and mount options",
    ),
)
_DAMAGED: Final = _Cause(
    r"ciphertext verification failed|invalid data returned|contains errors|is damaged|too short"
    r"|not found in (the )?(repository|index)|does not exist|no such file|hash does not match"
    r"|data seems to be missing|index is not complete|missing from repo|decrypting"
    r"|nonce is invalid|unknown blob",
    DamagedError,
    "has damaged or missing data",
    _REPAIR,
)
_OTHERS: Final = (
    _Cause(
        r"invalid lock file|unable to create lock.*(ciphertext verification|nonce is invalid)",
        DamagedLockError,
        "has a damaged lock",
        "try again when the target is writable, and no other operation uses these backups",
    ),
    _Cause(
        r"already contains (keys|snapshots)",
        DamagedError,
        "has a repository without its config file",
        "restore that file, or move the repository's folder away to start a new one",
    ),
    _Cause(
        r"no matching ID found|failed to find snapshot.*(does not exist|no such file)",
        NotFoundError,
        "no longer has this backup",
        "list the backups",
    ),
    _UNREACHABLE,
    _Cause(NOT_REMOVED, NotWritableError, "did not delete a file", "check if it is append-only"),
    _DAMAGED,
)
# From "Exit codes" in restic's manual.
_BY_STATUS: Final = {
    NO_REPOSITORY_STATUS: _Cause(
        "",
        NoRepositoryError,
        "has no backup catalog",
        "if it is a folder, mount its file system; otherwise check the URL",
    ),
    _LOCKED_STATUS: _Cause(
        "already locked",
        BusyError,
        "is locked by another operation on this volume's backups",
        "try again later; the lock of a host that failed expires after 30 minutes",
    ),
    12: _Cause(
        "", DeniedError, "rejected the password", "use the password with which it was first added"
    ),
}


def is_permanent(access: BackupAccess, line: str) -> bool:
    return any(_matching(access, cause, [line]) for cause in _PERMANENT)


def is_about_locking(error: VastskyError) -> bool:
    """Whether restic could not create, refresh or remove its lock."""
    return isinstance(run := error.__cause__, _RunError) and run.is_about_locking


def may_be_about_locking(error: VastskyError) -> bool:
    """Whether restic failed, and nothing shows that it would also fail without a lock. A server
    that blocks writes, for example, causes no message at all."""
    if not isinstance(run := error.__cause__, _RunError):
        return False
    is_about_data = isinstance(error, DamagedError | NotFoundError)
    return run.is_about_locking or not (run.is_specific or run.requests or is_about_data)


def is_about_one_file(error: VastskyError) -> bool:
    """Whether one damaged, forbidden or removed file can explain that restic has failed."""
    is_about_data = isinstance(error, DamagedError | NotWritableError | NotFoundError)
    has_run = isinstance(error.__cause__, _RunError)
    return has_run and is_about_data and not isinstance(error, NoRepositoryError)


def may_be_full(error: VastskyError) -> bool:
    """Whether the target is full, or refused a pack file for any reason."""
    refused = isinstance(run := error.__cause__, _RunError) and ("Save", "data") in run.requests
    return refused or isinstance(error, NoSpaceError)


def explain(access: BackupAccess, status: int | None, lines: Sequence[str]) -> VastskyError:
    """Returns the error for a failed run. `status` is None if restic was stopped because it made no
    progress or kept retrying."""
    error = _describe(access, status, lines)
    error.__cause__ = _RunError(status, lines)
    return error


def _describe(access: BackupAccess, status: int | None, lines: Sequence[str]) -> VastskyError:
    if status in _BY_STATUS:
        cause = _BY_STATUS[status]
        return _error(access, cause, _matching(access, cause, lines) if cause.pattern else "")
    last = next((line for line in reversed(lines) if line.startswith("Fatal")), "")
    last = last or (lines[-1] if lines else "")
    if status is not None and status < 0:
        return DeviceError(
            f"restic was killed by signal {-status}",
            hint="check `journalctl -k` for a lack of memory, then try again",
        )
    for cause in (*_PERMANENT, *_OTHERS):
        if line := _matching(access, cause, lines):
            return _error(access, cause, line)
    if status is None:
        return _error(access, _UNREACHABLE, last or "it does not respond")
    return _error(access, _Cause("", DeviceError, "failed", "check the target, then retry"), last)


def message_of(raw: bytes) -> str:
    """Returns a line of restic's standard error as text. With --json, some lines are objects."""
    with suppress(*DECODE_ERRORS):
        match msgspec.json.decode(raw):
            case {"message": str(text)} | {"error": {"message": str(text)}}:
                return text
    return raw.decode(errors="replace").strip()


def _matching(access: BackupAccess, cause: _Cause, lines: Sequence[str]) -> str:
    """Returns the first line that shows the cause. Words in the target's URL do not count."""
    for line in lines:
        if re.search(cause.pattern, line.replace(access.url.rstrip("/"), ""), re.IGNORECASE):
            return line
    return ""


def _error(access: BackupAccess, cause: _Cause, detail: str) -> VastskyError:
    # A server's response can quote the request.
    for secret in (
        access.password,
        access.s3_secret_key,
        access.s3_access_key,
        access.rest_password,
    ):
        if secret:
            detail = detail.replace(secret, "***")
    detail = re.sub(
        r"returned error, retrying after \S+", "failed:", detail.removeprefix("Fatal: ")
    )
    detail = "".join(each if each.isprintable() else " " for each in detail[:_DETAIL_LENGTH_MAX])
    message = f"backup target {access.url} {cause.state}"
    return cause.kind(f"{message}: {detail}" if detail else message, hint=cause.hint)
