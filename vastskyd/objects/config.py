"""Defines a gateway's options, and the configuration file that the gateways of a store share."""

import re
import tomllib
from collections import Counter
from pathlib import Path
from typing import Annotated, Final

import msgspec
from msgspec import Meta, Struct

from vastskyd.objects.errors import ConfigError

SET_ID_MAX: Final = 65535
_FILE_BYTES_MAX: Final = 4 * 1024 * 1024
_TERMS: Final = {
    "Expected": "write", ", got": ", not", " | null": "", "Object ": "", "`int`": "a whole number",
    "`str`": "text in quotes", "`bool`": "true or false", "`array`": "a list",
    "`object`": "a table",
}  # fmt: skip


class TlsFiles(Struct, frozen=True):
    """The gateways' mutual TLS. Every certificate that `ca` signed has full access to the sets."""

    ca: Path
    certificate: Path
    key: Path


class StoreOptions(Struct, frozen=True, kw_only=True):
    """The settings of one gateway process. Several processes can use the same options."""

    directory: Path | None = None
    """Holds the set `set_id`, and the SQLite index unless `index_url` is given. Must exist."""
    set_id: int = 1
    """0 in a cluster's gateway that holds no set, whose store may have none yet."""
    require_mount: bool = False
    """Initializes a new set only if its directory is a mount point."""
    index_url: str | None = None
    """A postgresql:// URL."""
    config_file: Path | None = None
    """Reloaded when it changes. If it lists no sets, `directory` is the only one."""
    rack: str | None = None
    """Reads prefer sets in this rack. The default is the rack of the gateway's own set."""
    locations: int = 1
    """The number of racks that receive each file, unless the bucket has its own setting."""
    set_listen: tuple[str, int] | None = None
    """Serves the gateway's own set to other gateways, with SO_REUSEPORT. Requires `tls`."""
    tls: TlsFiles | None = None
    maintenance: bool = True
    """Runs deletion, expiry, drain and sweep. One worker process per gateway is enough."""
    wait_s: float = 30.0
    """How long a request waits for the index or a set before it fails as unavailable."""
    delete_delay_s: float = 3600.0
    """How long the files of a deleted version remain for the reads that are in progress."""
    reclaim_command: str = "vastsky-objects DIR --reclaim"
    """What ends that delay, for messages."""
    sweep_age_s: float = 86400.0
    """The age at which a file without a row is swept, which also limits the duration of a PUT."""
    reserve_bytes: int = 64 * 1024 * 1024
    """A set with less free space than this accepts no new files."""
    part_bytes_min: int = 5 * 1024 * 1024


class SetConfig(Struct, frozen=True, forbid_unknown_fields=True):
    id: Annotated[int, Meta(ge=1, le=SET_ID_MAX)]
    weight: Annotated[int, Meta(ge=0, le=1_000_000)] = 10
    """The set's share of new files; 0 accepts none."""
    rack: str = ""
    url: Annotated[str, Meta(pattern=r"^https://[^/?#@\s]+/?$")] | None = None
    """The `set_listen` address of the gateway that holds the set; empty while none does."""
    path: Annotated[str, Meta(pattern=r"^/[^\x00]*$")] | None = None
    """Instead of `url`: a directory that all gateways access, if they run on one machine."""
    draining: bool = False
    """Accepts no new files, and moves the existing ones to other sets."""
    direct_url: str | None = None
    """The SpreadOSD HTTP address of the gateway that holds the set."""


class AccessKey(Struct, frozen=True, forbid_unknown_fields=True):
    id: Annotated[str, Meta(pattern=r"^[A-Za-z0-9._-]{1,128}$")]
    secret: Annotated[str, Meta(min_length=8)]
    name: str = ""
    read_only: bool = False
    buckets: tuple[str, ...] | None = None
    """The buckets that the key can access; None means all."""
    append_only: bool = False
    """The key cannot destroy or change a version, and cannot change a bucket."""

    def allows(self, bucket: str) -> bool:
        return self.buckets is None or bucket in self.buckets

    def __repr__(self) -> str:
        return f"AccessKey({self.id!r})"


class Config(Struct, frozen=True, forbid_unknown_fields=True):
    """The configuration file: TOML with [[set]] and [[key]] tables."""

    sets: tuple[SetConfig, ...] = msgspec.field(default=(), name="set")
    keys: tuple[AccessKey, ...] = msgspec.field(default=(), name="key")

    def __post_init__(self) -> None:
        for kind, tables in (("set", self.sets), ("key", self.keys)):
            for identifier, count in Counter(each.id for each in tables).items():
                if count > 1:
                    raise ValueError(f"{kind} {identifier} is listed more than once")
        for each in self.sets:
            if each.url and each.path:
                raise ValueError(f"set {each.id} has both a url and a path")


def read_config(path: Path) -> Config:
    try:
        with path.open("rb") as file:
            text = file.read(_FILE_BYTES_MAX + 1)
        if len(text) > _FILE_BYTES_MAX:
            raise ValueError(f"the file exceeds {_FILE_BYTES_MAX} bytes")
        return msgspec.convert(tomllib.loads(text.decode("utf-8-sig")), Config)
    except OSError as error:
        raise ConfigError(f"{path}: {error.strerror}") from error
    except msgspec.ValidationError as error:
        raise ConfigError(f"{path}{_explained(str(error), text)}") from error
    except (ValueError, RecursionError) as error:
        raise ConfigError(f"{path}: {error}") from error


def _explained(message: str, text: bytes) -> str:
    """Returns the line and the setting of a mistake. Values may be secret, and are not quoted."""
    message, _, where = message.partition(" - at ")
    for term, words in _TERMS.items():
        message = message.replace(term, words)
    place = where and f": {where.strip('`$.')}"
    if found := re.match(r"`\$\.(\w+)\[(\d+)\]\.?(\w*)", where):
        table, number, name = found[1], int(found[2]) + 1, found[3]
        pattern = rf"(?ms)(?>.*?^[ \t]*\[\[{table}\]\]){{{number}}}(.*?^[ \t]*{name}[ \t]*=)?"
        before = re.match(pattern.encode(), text)
        line = f":{len(before[0].splitlines())}" if before else ""
        place = f"{line}: {name and f'{name} in '}[[{table}]] number {number}"
    return f"{place}: {message}; see vastsky-objects(1)"
