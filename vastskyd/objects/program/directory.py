"""Prepares a gateway's directory: creates it, locks it, and provides its credentials file."""

import configparser
import fcntl
import logging
import os
import secrets
import time
from pathlib import Path
from typing import Final

import msgspec

from vastskyd.directories import sync_directory
from vastskyd.objects.config import AccessKey
from vastskyd.objects.errors import ConfigError

CREDENTIALS: Final = "credentials"
_CREDENTIALS_LENGTH_MAX: Final = 1024 * 1024
# The workers of a gateway that was killed hold the lock for a moment longer.
_LOCK_WAIT_S: Final = 1.0

log = logging.getLogger(__name__)


def lock_directory(directory: Path) -> int:
    """Returns the descriptor that holds the lock. Worker processes inherit it."""
    try:
        created = [each for each in (directory, *directory.parents) if not each.exists()]
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        for each in created:
            sync_directory(each.parent)
        descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    except OSError as error:
        raise ConfigError(f"cannot use {directory}: {error.strerror}") from error
    if not os.access(directory, os.W_OK | os.X_OK):
        raise ConfigError(f"{directory} is not writable")
    deadline_s = time.monotonic() + _LOCK_WAIT_S
    while True:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            if time.monotonic() > deadline_s:
                raise ConfigError(f"{directory} is in use by another vastsky-objects") from None
            time.sleep(0.02)
        else:
            return descriptor


def create_credentials(directory: Path) -> None:
    """Writes a new key in the format of an AWS credentials file."""
    path = directory / CREDENTIALS
    text = (
        "[default]\n"
        f"aws_access_key_id = VS{secrets.token_hex(9).upper()}\n"
        f"aws_secret_access_key = {secrets.token_hex(20)}\n"
        "region = us-east-1\n"
    )
    temporary = path.with_suffix(".new")
    try:
        temporary.unlink(missing_ok=True)
        with open(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "w") as file:
            file.write(text)
            file.flush()
            os.fsync(file.fileno())
        temporary.rename(path)
        sync_directory(directory)
    except OSError as error:
        raise ConfigError(f"cannot create {path}: {error.strerror}") from error


def read_credentials(directory: Path) -> dict[str, AccessKey]:
    """Returns the key of each profile by its ID, or nothing if there is no file."""
    path = directory / CREDENTIALS
    parser = configparser.ConfigParser(interpolation=None)
    try:
        with path.open(encoding="utf-8-sig") as file:
            text = file.read(_CREDENTIALS_LENGTH_MAX + 1)
        if len(text) > _CREDENTIALS_LENGTH_MAX:
            raise ConfigError(f"{path} is larger than 1 MiB; delete the file to get a new key")
        parser.read_string(text)
        if path.stat().st_mode & 0o077:
            log.warning("other users can access %s; run chmod 600 on it", path)
        keys = [_access_key(parser[profile]) for profile in parser.sections() or ["DEFAULT"]]
    except FileNotFoundError:
        return {}
    except OSError as error:
        raise ConfigError(f"cannot read {path}: {error.strerror}") from error
    except (configparser.Error, UnicodeError, msgspec.ValidationError):
        # The parser's message could quote a secret.
        raise ConfigError(
            f"{path}: each [profile] needs an aws_access_key_id and an aws_secret_access_key of"
            " at least 8 characters; delete the file to get a new key"
        ) from None
    return {key.id: key for key in keys}


def _access_key(profile: configparser.SectionProxy) -> AccessKey:
    fields = {
        "id": profile.get("aws_access_key_id"),
        "secret": profile.get("aws_secret_access_key"),
        "name": profile.name,
    }
    return msgspec.convert(fields, AccessKey)
