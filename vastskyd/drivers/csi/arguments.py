"""Validates the parameters, capabilities and sizes in CSI requests."""

import re
from collections.abc import Callable, Mapping, Sequence
from enum import IntEnum
from functools import partial
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_interface
from typing import Any, Final, NamedTuple

from vastskyd.drivers.csi.messages import Message
from vastskyd.model.cluster.labels import changed_labels
from vastskyd.model.cluster.records import COPIES_MAX, CacheMode, Layout
from vastskyd.model.cluster.shares import nfs_network
from vastskyd.model.errors import InvalidError
from vastskyd.model.ids import class_name
from vastskyd.model.units import GIB, MIB, align_down, align_up, format_size, parse_size

KUBERNETES_PREFIX: Final = "csi.storage.k8s.io/"
BLOCK: Final = "block"
NFS: Final = "nfs"
MINIMUM_BYTES: Final = {BLOCK: 8 * MIB, "ext4": 8 * MIB, "xfs": 300 * MIB, NFS: 8 * MIB}
"""The kinds of volume, each with its smallest size."""


class RangeError(InvalidError):
    """No possible size is in the requested range."""


class Mode(IntEnum):
    SINGLE_NODE_WRITER = 1
    SINGLE_NODE_READER_ONLY = 2
    MULTI_NODE_READER_ONLY = 3
    MULTI_NODE_SINGLE_WRITER = 4
    MULTI_NODE_MULTI_WRITER = 5
    SINGLE_NODE_SINGLE_WRITER = 6
    SINGLE_NODE_MULTI_WRITER = 7


class Access(NamedTuple):
    """How a volume is used. `kind` is empty for any file system."""

    kind: str
    shared: bool


def access_of(capabilities: Sequence[Message]) -> Access:
    kinds, shared = set(), False
    for each in capabilities:
        is_block, mode = each.HasField("block"), each.access_mode.mode
        if is_block == each.HasField("mount") or mode not in list(Mode):
            raise InvalidError("a volume capability needs an access type and an access mode")
        if each.mount.fs_type not in {"", *MINIMUM_BYTES} - {BLOCK}:
            hint = "use ext4 or xfs, or nfs for a share"
            raise InvalidError(f"{each.mount.fs_type!r} is not supported", hint=hint)
        kinds.add(BLOCK if is_block else each.mount.fs_type)
        shared |= Mode(mode).name.startswith("MULTI_NODE")
    if len(kinds) > 1:
        raise InvalidError("all capabilities of a volume need the same access type and file system")
    return Access(kinds.pop(), shared)


def check_sharing(access: Access, kind: str) -> None:
    if access.shared and kind not in (BLOCK, NFS):
        raise InvalidError(
            "ext4 and XFS cannot be mounted on several nodes",
            hint="use ReadWriteOnce, `volumeMode: Block`, or a storage class with share-addresses",
        )


def new_access(capabilities: Sequence[Message], parameters: Mapping[str, str]) -> Access:
    """Returns the kind of a new volume, and whether several nodes attach it. A class for shares
    creates one for any access mode, so that all copies of a claim show the same directory."""
    access = access_of(capabilities)
    if access.kind != NFS and {*SHARE, *SHARE_OPTIONS}.isdisjoint(parameters):
        check_sharing(access, access.kind)
        return access
    if access.kind not in ("", NFS):
        hint = f"use `volumeMode: Filesystem`, and `{KUBERNETES_PREFIX}fstype: nfs` in the class"
        raise InvalidError(f"a class for shares cannot provide {access.kind} volumes", hint=hint)
    if missing := [name for name in SHARE if name not in parameters]:
        raise InvalidError(f"a class for shares needs {' and '.join(missing)}")
    for name in ("cache", "local-copy", *LIMITS):
        if name in parameters:
            raise InvalidError(f"parameter {name} does not apply to shares", hint="remove it")
    for each in capabilities:
        check_share_options(each.mount.mount_flags)
    return Access(NFS, shared=False)


def check_share_options(flags: Sequence[str]) -> None:
    """The last of two contrary options applies, as in nfs(5)."""
    ports = [each for each in ",".join(flags).split(",") if each in ("resvport", "noresvport")]
    if ports[-1:] == ["noresvport"]:
        raise InvalidError(
            "mount option noresvport does not apply to shares, which accept only source ports"
            " below 1024",
            hint="remove it from the class's mountOptions",
        )


def size_in(wanted: Message, minimum_bytes: int, default_bytes: int = GIB) -> int:
    if min(wanted.required_bytes, wanted.limit_bytes) < 0:
        raise InvalidError("a capacity cannot be negative")
    default_bytes = min(default_bytes, align_down(wanted.limit_bytes or default_bytes))
    size_bytes = max(minimum_bytes, align_up(wanted.required_bytes or default_bytes))
    if size_bytes > (wanted.limit_bytes or 2**62):
        raise RangeError(f"the volume needs {format_size(size_bytes)}, which exceeds the limit")
    return size_bytes


def _choice(choices: Mapping[str, object], text: str) -> object:
    if text not in choices:
        raise InvalidError(f"{text!r} is not one of {', '.join(choices)}")
    return choices[text]


def _iops(text: str) -> int:
    if not (text.isdecimal() and len(text) <= 9 and int(text) >= 2):  # io.max refuses 1
        raise InvalidError(f"{text!r} is not a number from 2 to 999999999")
    return int(text)


def _bandwidth(text: str) -> int:
    if (rate := parse_size(text)) < 4096:
        raise InvalidError(f"{text!r} is less than 4K per second", hint="add a unit, as in 100M")
    return rate


def _labels(text: str) -> tuple[str, ...]:
    labels = changed_labels((), tuple(text.replace(",", " ").split()))
    if any(re.match("csi[-=]|(csi|namespace|claim)(=|$)", each) for each in labels):
        raise InvalidError("the keys csi, csi-*, namespace and claim are reserved")
    return labels


class Addresses(NamedTuple):
    first: IPv4Address | IPv6Address
    size: int
    prefix_length: int


def _addresses(text: str) -> Addresses:
    hint = "write FIRST-LAST/PREFIX, as in 192.0.2.100-192.0.2.150/24"
    error = InvalidError(f"{text[:90]!r} is not a range of host addresses in a network", hint=hint)
    start, _, end = text.partition("-")
    try:
        first, last = ip_address(start), ip_interface(end)
    except ValueError:
        raise error from None
    network = last.network
    low, high = int(network.network_address), int(network.broadcast_address)
    if "%" in text or first not in network or not low < int(first) <= int(last) < high:
        raise error
    return Addresses(first, int(last) - int(first) + 1, network.prefixlen)


def _clients(text: str) -> tuple[str, ...]:
    return tuple(dict.fromkeys(map(nfs_network, text.replace(",", " ").split() or [text])))


Table = Mapping[str, tuple[str, Callable[[str], object]]]
_flag = partial(_choice, {"true": True, "false": False})
OPTIONS: Final[Table] = {
    "copies": ("copies", partial(_choice, {str(n): n for n in range(1, COPIES_MAX + 1)})),
    "layout": ("layout", partial(_choice, {each.value: each for each in Layout})),
    "thin": ("thin", _flag),
    "class": ("disk_class", class_name),
    "encrypt": ("encrypt", _flag),
    "cache": ("cache", partial(_choice, {each.value: each for each in CacheMode})),
    "local-copy": ("local_copy", _flag),
    "labels": ("labels", _labels),
}
"""The parameters that set a field of CreateVolume."""
LIMITS: Final[Table] = {
    "read-iops": ("riops", _iops),
    "write-iops": ("wiops", _iops),
    "read-bandwidth": ("rbps", _bandwidth),
    "write-bandwidth": ("wbps", _bandwidth),
}
"""The parameters that set a key of io.max."""
SHARE: Final[Table] = {
    "share-addresses": ("addresses", _addresses),
    "share-clients": ("clients", _clients),
}
"""The parameters that make each volume an NFS share."""
SHARE_OPTIONS: Final[Table] = {"share-force-address": ("force_address", _flag)}
_ALL: Final = {**OPTIONS, **LIMITS, **SHARE, **SHARE_OPTIONS}


def parse(parameters: Mapping[str, str], table: Table) -> dict[str, Any]:
    """Returns the values of the parameters that are in the table."""
    values = {}
    for name, (key, convert) in table.items():
        try:
            if name in parameters:
                values[key] = convert(parameters[name])
        except InvalidError as error:
            raise InvalidError(f"parameter {name}: {error.message}", hint=error.hint) from None
    return values


def check_parameters(parameters: Mapping[str, str], table: Table = _ALL) -> None:
    for name in sorted(parameters):
        # external-provisioner copies fsType to the capabilities, and also passes it on.
        if (
            name not in table
            and not name.startswith(KUBERNETES_PREFIX)
            and name.lower() != "fstype"
        ):
            hint = f"use {', '.join(table)}" if table else "remove it"
            raise InvalidError(f"unknown parameter {name!r}", hint=hint)
    parse(parameters, table)
