"""What the gateway's and the index's units share."""

import os
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from vastskyd.directories import sync_directory
from vastskyd.model.protocol.object_units import SETTINGS_FILE, UnitSettings
from vastskyd.objects.errors import ConfigError, StoreError
from vastskyd.objects.program.directory import lock_directory

_INDEX_ID_FILE: Final = "index-id"


class Ports(NamedTuple):
    """The listening sockets for clients. Only the main process has those of the SpreadOSD API."""

    s3: list[socket.socket]
    rpc: list[socket.socket]
    http: list[socket.socket]


def read_settings(directory: Path) -> UnitSettings:
    path = directory / SETTINGS_FILE
    try:
        return msgspec.json.decode(path.read_bytes(), type=UnitSettings)
    except (OSError, msgspec.DecodeError) as error:
        raise ConfigError(f"cannot read {path}: {error}") from error


def mounted_volume(settings: UnitSettings, *, require_mount: bool) -> Path:
    if require_mount and not os.path.ismount(settings.mount):
        raise ConfigError(f"{settings.mount} is not a mount point")
    return Path(settings.mount)


def lock_volume(settings: UnitSettings, *, require_mount: bool) -> Path:
    volume = mounted_volume(settings, require_mount=require_mount)
    lock_directory(volume)
    return volume


def read_index_id(volume: Path) -> str:
    """Returns the ID of the store's external index, or an empty text if none is recorded."""
    try:
        return (volume / _INDEX_ID_FILE).read_text(errors="replace").strip()
    except FileNotFoundError:
        return ""
    except OSError as error:
        raise ConfigError(f"cannot read {volume / _INDEX_ID_FILE}: {error.strerror}") from error


def record_index_id(volume: Path, store_id: str) -> str:
    temporary = volume / f"{_INDEX_ID_FILE}.new"
    try:
        with temporary.open("w") as file:
            print(store_id, file=file, flush=True)
            os.fsync(file.fileno())
        temporary.rename(volume / _INDEX_ID_FILE)
        sync_directory(volume)
    except OSError as error:
        raise ConfigError(f"cannot write to {volume}: {error.strerror}") from error
    return store_id


@contextmanager
def reporting(problem_file: Path) -> Iterator[None]:
    """Leaves the reason for a failed start where vastskyd reads it."""
    try:
        yield
    except (StoreError, OSError) as error:
        with suppress(OSError):
            problem_file.write_text(str(error), encoding="utf-8", errors="replace")
        raise ConfigError(str(error)) from error
