"""Reads and writes `node.json`, which holds this host's identity in its cluster.

The file is written when the host joins a cluster, and when its addresses change.
"""

import contextlib
import os
from functools import partial
from pathlib import Path

import msgspec

from vastskyd.directories import sync_directory
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.errors import DECODE_ERRORS, DamagedError, DeviceError

FILE_NAME = "node.json"


def load(state_dir: Path) -> Identity | None:
    """Returns the host's identity, or None if the host belongs to no cluster. Raises DamagedError
    if the file is not valid."""
    path = state_dir / FILE_NAME
    try:
        content = path.read_bytes()
    except FileNotFoundError:
        return None
    except OSError as error:
        raise DeviceError(f"{path}: cannot be read: {error.strerror}") from error
    try:
        return msgspec.json.decode(content, type=Identity)
    except DECODE_ERRORS as error:
        raise DamagedError(
            f"{path} does not contain a valid identity: {error}",
            hint="restore the file from a backup, or remove it and join the cluster again",
        ) from error


def save(state_dir: Path, identity: Identity) -> None:
    write_json(state_dir / FILE_NAME, identity, 0o666)


def write_json(path: Path, record: msgspec.Struct, mode: int) -> None:
    write_file(path, msgspec.json.format(msgspec.json.encode(record), indent=2) + b"\n", mode)


def write_file(path: Path, content: bytes, mode: int) -> None:
    """Writes the file durably. After a crash, it has either the old or the new content."""
    state_dir, temporary = path.parent, path.with_name(path.name + ".new")
    try:
        state_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
        with open(temporary, "wb", opener=partial(os.open, mode=mode)) as file:
            file.write(content)
            file.flush()
            os.fsync(file.fileno())
        temporary.replace(path)
        sync_directory(state_dir)
    except OSError as error:
        with contextlib.suppress(OSError):  # the first error is reported
            temporary.unlink(missing_ok=True)
        raise DeviceError(
            f"{path}: cannot be written: {error.strerror}",
            hint=f"free some space, and check that {state_dir} is writable: `df {state_dir}`",
        ) from error
