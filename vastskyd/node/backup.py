"""Writes and reads backups of the manager's host: its identity, its certificates, the cluster's CA
and the manager's records.

A backup is a compressed tar archive of these files under `vastsky/`. A plain tar archive of the
state directory, without records, is accepted too.
"""

import gzip
import io
import re
import tarfile
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO, Final

import msgspec

from vastskyd.manager.state.cluster_state import NO_CLUSTER, ClusterState, read
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import (
    DECODE_ERRORS,
    ConflictError,
    DamagedError,
    DeviceError,
    NotFoundError,
    VastskyError,
)
from vastskyd.model.ids import ClusterId, NodeId
from vastskyd.model.manager_role import shares_ca
from vastskyd.model.protocol.certificates import MANAGER_NAME, RESTORED_NAME
from vastskyd.model.record import PointInTime, Record
from vastskyd.model.units import GIB, MIB
from vastskyd.peers import private_files
from vastskyd.peers.authorities import Authorities
from vastskyd.peers.ca import CA_CERT, NODE_CERT, parse_certificate
from vastskyd.store import identity_file
from vastskyd.store.database_copy import content_of, copy_database, read_copy
from vastskyd.store.database_file import DATABASE, RESTORED
from vastskyd.store.etcd.followed_records import read_records
from vastskyd.store.etcd.gateway import Gateway
from vastskyd.store.etcd.members import SOCKET

_TOP: Final = "vastsky"
_DIRECTORIES: Final = ("tls", "ca", "ca/next")
_NAME: Final = re.compile(r"[a-z][a-z0-9.-]{0,99}")
_FILE_MAX_BYTES: Final = MIB
_RECORDS_MAX_BYTES: Final = GIB
_FILES_MAX: Final = 100
_READ_ATTEMPTS: Final = 10
_GZIP: Final = b"\x1f\x8b"
_OTHER: Final = "create a backup with `vastskyctl cluster backup FILE` on the manager"


class BackupView(Record):
    """A backup of the manager's host."""

    file: str
    """The file that it was written to or read from."""
    cluster: ClusterId
    """The cluster's id."""
    cluster_name: str
    """The cluster's name."""
    node: NodeId
    """The manager's node."""
    addresses: tuple[str, ...]
    """The addresses that the other hosts know."""
    made_s: PointInTime
    """When the records were copied; 0 if the backup has none."""
    nodes: int
    """The number of nodes in the records."""
    disks: int
    """The number of enrolled disks in the records."""
    volumes: int
    """The number of volumes in the records."""


class Backup(msgspec.Struct, frozen=True):
    """`texts` maps paths in the state directory to file contents, and `links` to symlink targets.
    `records` is the content of a database file, or empty."""

    identity: Identity
    texts: Mapping[str, str]
    links: Mapping[str, str]
    records: bytes
    made_s: float

    def view(self, file: str) -> BackupView:
        state = self.state()
        return BackupView(
            file=file,
            cluster=self.identity.cluster,
            cluster_name=self.identity.cluster_name,
            node=self.identity.node,
            addresses=self.identity.addresses,
            made_s=self.made_s,
            nodes=len(state.nodes),
            disks=len(state.disks),
            volumes=len(state.volumes),
        )

    def state(self) -> ClusterState:
        """Returns the records. Raises DamagedError if any of them cannot be read."""
        state = read(read_copy(self.records)) if self.records else ClusterState()
        if self.records and self.identity.cluster not in state.cluster:
            raise DamagedError("the records in the backup belong to another cluster")
        return state


# --- creating a backup ------------------------------------------------------------------------


def collect(state_dir: Path, now_s: float) -> Backup:
    identity = identity_file.load(state_dir)
    if identity is None:
        raise NotFoundError("this host belongs to no cluster", hint=NO_CLUSTER)
    if Role.MANAGER not in identity.roles:
        raise ConflictError(
            f"a backup must be created on the manager, {identity.manager}",
            hint=f"run the command there. If {identity.node} is lost, its replacement joins with a"
            " token: `vastskyctl cluster token`",
        )
    texts, links = _stable_files(state_dir)
    if identity.managers and not (state_dir / DATABASE).exists():
        records = content_of(read_records(Gateway(SOCKET)))
    else:
        records = copy_database(state_dir / DATABASE)
    backup = _with_shared_ca(Backup(identity, texts, links, records, now_s))
    if f"ca/{CA_CERT}" not in backup.texts:
        raise DeviceError(
            f"the cluster's CA is missing from {state_dir / 'ca'}",
            hint="restore that directory from an earlier backup",
        )
    return backup


def _with_shared_ca(backup: Backup) -> Backup:
    """Takes the CA from the records of several managers, because only the leader's files are
    current. Backups of releases before 0.8.0 contain a standby's files."""
    rows = read_copy(backup.records) if backup.records else ()
    records = read(row for row in rows if row[0] in ("authority", "cluster"))
    kept = records.authority.get("ca")
    if kept is None or not shares_ca(records.the_cluster()):
        return backup
    texts = {name: text for name, text in backup.texts.items() if not name.startswith("ca/")}
    texts |= {f"ca/{name}": text for name, text in kept.texts.items()}
    return msgspec.structs.replace(backup, texts=texts)


def _stable_files(state_dir: Path) -> tuple[dict[str, str], dict[str, str]]:
    """Returns the contents of all files. They are reread until two reads agree, because vastskyd
    may be replacing a certificate and its key."""
    found = _files(state_dir)
    for _ in range(_READ_ATTEMPTS):
        again = _files(state_dir)
        if again == found:
            return found
        found = again
    raise DeviceError(f"the files in {state_dir} keep changing", hint="try again")


def _files(state_dir: Path) -> tuple[dict[str, str], dict[str, str]]:
    texts: dict[str, str] = {}
    links: dict[str, str] = {}
    try:
        for directory in _DIRECTORIES:
            if directory != "tls" and not (state_dir / directory).exists():
                continue
            for path in sorted((state_dir / directory).iterdir()):
                name = f"{directory}/{path.name}"
                if path.is_symlink():
                    links[name] = str(path.readlink())
                elif path.is_file() and not path.name.endswith(private_files.TEMPORARY):
                    texts[name] = path.read_text("ascii")
    except (OSError, UnicodeDecodeError) as error:
        raise DeviceError(f"{state_dir} cannot be read: {error}") from error
    return texts, links


def write(backup: Backup, output: IO[bytes]) -> None:
    identity = msgspec.json.format(msgspec.json.encode(backup.identity), indent=2) + b"\n"
    contents = {identity_file.FILE_NAME: identity}
    contents |= {name: text.encode("ascii") for name, text in backup.texts.items()}
    contents[DATABASE] = backup.records
    with tarfile.open(fileobj=output, mode="w|gz") as archive:
        for name, content in contents.items():
            entry = _entry(name, backup.made_s)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))
        for name, target in backup.links.items():
            entry = _entry(name, backup.made_s)
            entry.type, entry.linkname = tarfile.SYMTYPE, target
            archive.addfile(entry)


def _entry(name: str, made_s: float) -> tarfile.TarInfo:
    entry = tarfile.TarInfo(f"{_TOP}/{name}")
    entry.mode, entry.mtime, entry.uname, entry.gname = 0o600, int(made_s), "root", "root"
    return entry


# --- reading a backup -------------------------------------------------------------------------


def parse(source: IO[bytes]) -> Backup:
    """Reads an archive from a file or a pipe. Raises DamagedError if it is not a manager backup."""
    try:
        with _opened(source) as archive:
            texts, links, records, made_s = _contents(archive)
        identity = msgspec.json.decode(texts.pop(identity_file.FILE_NAME), type=Identity)
    except (tarfile.TarError, EOFError, OSError, *DECODE_ERRORS) as error:
        raise DamagedError(f"this is not a complete backup: {error}", hint=_OTHER) from error
    except KeyError:
        raise DamagedError("this is not a manager backup", hint=_OTHER) from None
    if Role.MANAGER not in identity.roles:
        raise ConflictError(
            f"this is a backup of {identity.node}, which was not the manager",
            hint="rejoin the cluster instead: `vastskyctl join TOKEN`",
        )
    return Backup(identity, texts, links, records, made_s)


@contextmanager
def _opened(source: IO[bytes]) -> Iterator[tarfile.TarFile]:
    """Opens an archive, compressed or not. Verifies gzip's checksum at the end, which tarfile does
    not."""
    buffered = io.BufferedReader(source)  # type: ignore[type-var]  # works as a raw stream
    try:
        if buffered.peek(2)[:2] != _GZIP:
            with tarfile.open(fileobj=buffered, mode="r|*") as archive:
                yield archive
            return
        with gzip.GzipFile(fileobj=buffered) as plain:
            with tarfile.open(fileobj=plain, mode="r|") as archive:
                yield archive
            if len(plain.read(_FILE_MAX_BYTES)) == _FILE_MAX_BYTES:
                raise DamagedError("there is trailing data after the archive")
    finally:
        buffered.detach()  # or its finalizer would close the caller's file


def _contents(
    archive: tarfile.TarFile,
) -> tuple[dict[str, str], dict[str, str], bytes, float]:
    texts: dict[str, str] = {}
    links: dict[str, str] = {}
    records, made_s = b"", 0.0
    for name, entry in _known_entries(archive):
        if entry.issym():
            if _NAME.fullmatch(entry.linkname):
                links[name] = entry.linkname
            continue
        limit_bytes = _RECORDS_MAX_BYTES if name == DATABASE else _FILE_MAX_BYTES
        content = archive.extractfile(entry)
        if content is None or entry.size > limit_bytes:
            raise DamagedError(f"{entry.name} in the backup is too large or not a regular file")
        if name == DATABASE:
            records, made_s = content.read(), float(entry.mtime)
        else:
            texts[name] = content.read().decode("ascii")
    return texts, links, records, made_s


def _known_entries(archive: tarfile.TarFile) -> Iterator[tuple[str, tarfile.TarInfo]]:
    """Yields the archive entries that belong to a backup, with their paths in the state
    directory."""
    known = {identity_file.FILE_NAME, DATABASE}
    for number, entry in enumerate(archive):
        if number >= _FILES_MAX:
            raise DamagedError(f"the backup has more than {_FILES_MAX} files")
        top, _, name = entry.name.removeprefix("./").partition("/")
        directory, _, file = name.rpartition("/")
        is_known = name in known or (directory in _DIRECTORIES and _NAME.fullmatch(file))
        if top == _TOP and is_known and (entry.isfile() or entry.issym()):
            yield name, entry


# --- restoring --------------------------------------------------------------------------------


def check_empty(state_dir: Path) -> None:
    """Raises ConflictError if this host belongs to a cluster or has a manager's records."""
    identity = identity_file.load(state_dir)
    if identity is None and not (state_dir / DATABASE).exists():
        return
    what = "the records of a manager" if identity is None else f"node {identity.node}"
    raise ConflictError(
        f"this host already has {what}",
        hint="to restore the backup, move the state aside first: `systemctl stop vastskyd"
        f" vastsky-etcd && mv {state_dir} {state_dir}.old`",
    )


def restore(backup: Backup, state_dir: Path) -> None:
    """Gives this host the identity in the backup. The records are stored next to the database, not
    as the database: the disks are more current, so recovery uses the backup only for data that no
    disk has."""
    check_empty(state_dir)
    texts = {Path(name): text for name, text in _with_shared_ca(backup).texts.items()}
    for directory in map(Path, _DIRECTORIES):
        if inside := {path.name: text for path, text in texts.items() if path.parent == directory}:
            private_files.write(state_dir / directory, inside)
    for name, target in backup.links.items():
        private_files.replace_link(state_dir / name, target)
    _renew_certificate(backup, state_dir)
    if backup.records:
        try:
            (state_dir / RESTORED).write_bytes(backup.records)
        except OSError as error:
            raise DeviceError(f"{state_dir}: {error.strerror}", hint="free some space") from error
    # If there were several managers, this one continues alone.
    alone = msgspec.structs.replace(
        backup.identity,
        manager=backup.identity.node,
        manager_addresses=backup.identity.addresses,
        manager_port=backup.identity.port,
        managers=(),
    )
    identity_file.save(state_dir, alone)


def _renew_certificate(backup: Backup, state_dir: Path) -> None:
    """Hosts reject the saved certificate if another host has joined under its name since. It stays
    if the backup lacks the CA. The host's key is not needed, because it may be a credential."""
    identity, marks = backup.identity, (MANAGER_NAME, RESTORED_NAME)
    with suppress(NotFoundError, DamagedError, ConflictError):
        cas = Authorities.load(state_dir / "ca")
        key = parse_certificate(backup.texts.get(f"tls/{NODE_CERT}", "")).public_key()
        issued = cas.signing.certify(key, identity.node, identity.addresses, time.time(), marks)
        trusted = "".join(cas.certificates().trusted)
        private_files.write(state_dir / "tls", {CA_CERT: trusted, NODE_CERT: issued})


def is_readable(written: IO[bytes], backup: Backup) -> bool:
    """Returns whether the written archive contains the complete backup."""
    try:
        return parse(written) == msgspec.structs.replace(backup, made_s=float(int(backup.made_s)))
    except VastskyError:
        return False
