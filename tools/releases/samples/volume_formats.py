"""Records parity superblocks, LUKS headers, key files, and what clients remember of a share."""

import asyncio
import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import msgspec

from tests.sim.cluster import KEY
from vastskyd.kernel import direct_io, luks, subprocesses
from vastskyd.kernel.devicemapper.crypt import crypt_table
from vastskyd.kernel.key_files import KeyFiles
from vastskyd.kernel.md import add_leg, parity
from vastskyd.model import device_names as names
from vastskyd.model.cluster.keys import HEADER_BYTES, id_of_key
from vastskyd.model.cluster.parity import array_number
from vastskyd.model.state.desired_state import NodeDesiredState, VolumeSpec
from vastskyd.model.units import MIB
from vastskyd.peers import private_files
from vastskyd.ports.crypt import CryptTable
from vastskyd.ports.md import ParityGeometry
from vastskyd.ports.volume_target import ServedVolume

from . import import_moved
from .text import pack, pack_directory, unpack

exports = import_moved("vastskyd.model.export_names", "vastskyd.model.device_names")
nfs = import_moved("vastskyd.services.nfs", "vastskyd.transports.served.nfs")
smb = import_moved("vastskyd.services.smb", "vastskyd.transports.served.smb")

_MEMBER_BYTES = 16 * MIB
_HEAD_BYTES = 2 * MIB


def volumes_in(desired: bytes) -> dict[str, VolumeSpec]:
    head = msgspec.msgpack.decode(desired, type=NodeDesiredState).head
    return {volume.name: volume for volume in head.volumes}


def export(desired: bytes, scratch: Path) -> dict[str, Any]:
    volumes = volumes_in(desired)
    return {
        "parity": {name: _parity_members(volumes[name]) for name in ("raid5", "raid6")},
        "luks": asyncio.run(_luks_volume()),
        "key_files": asyncio.run(key_files(scratch)),
        "share": share(volumes["docs"]),
        "names": device_names(volumes["shared"]),
    }


def array_uuid(volume: VolumeSpec) -> str:
    (segment,) = (each for each in volume.segments if each.parity)
    return names.array_uuid(volume.id, array_number(segment.index, segment.parity))


@contextmanager
def in_memory(members: dict[str, bytearray]) -> Iterator[None]:
    """Substitutes the buffers for the start of the block devices with these names."""

    def read(device: str, offset: int, length: int, **_: bool) -> bytes:
        return bytes(members[device][offset : offset + length])

    def write(device: str, offset: int, content: bytes) -> None:
        members[device][offset : offset + len(content)] = content

    with (
        patch.multiple(direct_io, read=read, write=write),
        patch.object(add_leg, "size_bytes", return_value=_MEMBER_BYTES),
        patch.object(parity, "_expect_unused"),
    ):
        yield


def _parity_members(volume: VolumeSpec) -> dict[str, str]:
    (shape,) = (each.parity for each in volume.segments if each.parity)
    legs = tuple(f"leg{number}" for number in range(shape.legs))
    members = {name: bytearray(_HEAD_BYTES) for name in (*legs, "journal")}
    geometry = ParityGeometry(4 + shape.parity_legs, shape.legs, 8 * MIB)
    with in_memory(members):
        parity.format_members(array_uuid(volume), "array", legs, "journal", geometry, zeroed=True)
    return {name: pack(content) for name, content in members.items()}


async def _luks_volume() -> dict[str, str]:
    """cryptsetup fills the space after the key slot with random bytes, which are omitted."""
    used_bytes = 2 * 16384 + 4000 * 64  # both headers, and the stripes of a 512-bit key
    header = (await luks.new_header(KEY, 4096))[:used_bytes].ljust(HEADER_BYTES, b"\0")
    return {"key": KEY, "header": pack(header), "table": await unlocked_table(header, KEY)}


async def unlocked_table(header: bytes, key: str) -> str:
    table = CryptTable("below", 16 * MIB, id_of_key(key))
    (target,) = crypt_table("253:0", table, await luks.unlock(header, key))
    return target.parameters


async def key_files(directory: Path) -> dict[str, Any]:
    """Returns the key's file and credential name. A real credential opens only on its own host."""
    with patch.object(subprocesses, "run", return_value=SimpleNamespace(output="sealed")) as run:
        await KeyFiles(directory, private_files.write).store(KEY)
    (name,) = {word for call in run.call_args_list for word in call.args[0] if "--name" in word}
    files = {path: unpack(f["content"]).decode() for path, f in pack_directory(directory).items()}
    return {"name": name, "files": files}


def share(volume: VolumeSpec) -> dict[str, Any]:
    """Returns what file ownership, ACLs, passwords and NFS file handles depend on."""
    served = ServedVolume(volume.id, "", volume.serving, name=volume.name)
    files = smb.settings(served, "/run/share")
    options = dict(line.partition(" = ")[::2] for line in files["etc/smb.conf"].splitlines())
    path, client = nfs.exports(served).split()
    return {
        **{name: files[name] for name in ("smbpasswd", "etc/passwd", "etc/group", "MACHINE.SID")},
        **{name: options[name] for name in ("netbios name", "shadow:format")},
        "export": [path, *(each for each in client.split(",") if each.startswith("fsid"))],
    }


def domain_share(volume: VolumeSpec) -> dict[str, Any]:
    """Returns what logins, file ownership and ACLs depend on, and what a running member reads."""
    files = smb.settings(ServedVolume(volume.id, "", volume.serving, name=volume.name), "/run/s")
    options = dict(line.partition(" = ")[::2] for line in files["etc/smb.conf"].splitlines())
    prefixes = ("realm", "workgroup", "netbios name", "idmap config", "acl_xattr:", "admin users")
    return {
        "options": {name: value for name, value in options.items() if name.startswith(prefixes)},
        "streams": dict(each.split(" = ") for each in files["etc/streams.conf"].splitlines()),
        "domain.json": json.loads(files["domain.json"]),
    }


def device_names(volume: VolumeSpec) -> dict[str, str]:
    """Returns the names by which an upgraded daemon adopts encrypted and shared volumes."""
    use = names.UseName(volume.id, 2)
    ciphers = (names.CipherName(volume.id, device, 3) for device in (None, 2))
    devices = (*ciphers, names.BaseName(volume.id, 3), use.link())
    return {each.dm_name(): each.dm_uuid() for each in devices} | {
        "use": use.dm_uuid(),
        "guest_use": use.dm_uuid(for_guest=True),
        "use_extent": use.as_extent(),
        "use_server": exports.use_server_name(volume.id, "n3"),
        "write_back_export": exports.write_back_name("export"),
    }
