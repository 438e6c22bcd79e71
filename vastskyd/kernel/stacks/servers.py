"""Finds the kernel's servers that may use a stack. They cannot be killed, and they would pass the
result of a write on to their clients."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from vastskyd.kernel import sysfs
from vastskyd.kernel.stacks.nfs import nfs_servers
from vastskyd.kernel.stacks.stack import Stack, resolve

_LIO = Path("/sys/kernel/config/target/core")
_NVMET = Path("/sys/kernel/config/nvmet/subsystems")
_KSMBD = Path("/sys/class/ksmbd-control/stats")

# The backstores of served volumes (transports/iscsi/volume_configfs.py).
_OWN_BACKSTORE = re.compile(r"(iblock|fileio)_8885/volume-\w+")
# The attribute `info`: target_core_iblock.c and target_core_file.c in drivers/target.
_IBLOCK = re.compile(r"Major: (\d+) Minor: (\d+)")
_FILEIO = re.compile(r"File: (.*)  Size: ")


class Server(NamedTuple):
    """`device` is the number of a device that it has opened. It has no `name` if it is vastskyd's
    own, whose clients are disconnected before a search."""

    name: str
    device: str = ""


def servers(stack: Stack) -> list[Server]:
    found = [*_backstores(stack), *_nvme_namespaces(stack)]
    if stack.file_systems:
        found += (*map(Server, nfs_servers(stack)), *_smb_server())
    return found


def _backstores(stack: Stack) -> Iterator[Server]:
    """The removal of a backstore waits for its requests, so it is listed until they have ended."""
    for info in sorted(_LIO.glob("*/*/info")):
        text, key = sysfs.attribute(info) or "", str(info.parent.relative_to(_LIO))
        name = "" if _OWN_BACKSTORE.fullmatch(key) else f"the LIO backstore {info.parent.name}"
        if device := _IBLOCK.search(text):
            if (number := f"{device[1]}:{device[2]}") in stack.numbers:
                yield Server(name, number)
        elif (file := _FILEIO.search(text)) and sysfs.attribute(info.parent / "enable") == "1":
            yield from _with_path(stack, name, file[1])


def _nvme_namespaces(stack: Stack) -> Iterator[Server]:
    """A namespace counts while it is disabled, because nvmet_ns_disable clears that attribute
    before it waits for the requests (drivers/nvme/target/core.c)."""
    for attribute in sorted(_NVMET.glob("*/namespaces/*/device_path")):
        path = sysfs.attribute(attribute) or ""
        name = f"the NVMe target {attribute.parents[2].name}"
        if path.startswith("/"):
            yield from _with_path(stack, name, path)


def _with_path(stack: Stack, name: str, path: str) -> Iterator[Server]:
    file = resolve(path)
    if file is None and path.startswith("/dev/"):
        return  # if it has one of the devices open, that open remains unexplained
    if stack.may_have(path):
        yield Server(name, file.device if file else "")


def _smb_server() -> Iterator[Server]:
    """ksmbd does not list its shares. Stopping it waits for its requests, and returns it to the
    state "startup" (fs/smb/server/server.c)."""
    state = (sysfs.attribute(_KSMBD) or "").split()[1:2]
    if state not in ([], ["startup"]):
        yield Server("the kernel's SMB server ksmbd")
