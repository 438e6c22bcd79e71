"""Calls the service as the user nobody."""

import asyncio
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.waiting import HANG_LIMIT_S
from vastskyd.dbus.object_paths import BUS_NAME

NOBODY = 65534
LIMIT_S = HANG_LIMIT_S

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root, to change to another user")

# path, interface, member, signatures of the arguments
Call = tuple[str, str, str, Sequence[str]]

# Arguments of which only some words are allowed.
_TEXTS = {
    "SetCopiesApart": "host",
    "SetLayout": "mirror",
    "SetTransport": "nbd",
    "SetCache": "write-back",
    "SetDefaultCache": "write-back",
}

# Imports its modules first, because the other user may not be able to read them.
_PROGRAM = """
import asyncio, os, vastskyd.dbus
from dbus_next.aio.message_bus import MessageBus
from dbus_next.message import Message
from dbus_next.signature import Variant
os.setgid({nobody}); os.setuid({nobody})
async def main():
    bus = await MessageBus({address!r}).connect()
    for path, interface, name, signature in {calls!r}:
        body = [dict() if kind == "a{{sv}}" else 0.0 if kind == "d" else 1 if kind in "tx" else
                [] if kind.startswith("a") else True if kind == "b" else {texts!r}.get(name, "m1")
                for kind in signature]
        if name == "CreatePolicy":
            body[0] = dict(name=Variant("s", "all"))
        # These look volumes up first.
        if name in ("AdoptStore", "CreateSnapshotGroup", "Replace", "SetFollow"):
            body = [["v1"] if each == [] else "v1" if each == "m1" else each for each in body]
        reply = await bus.call(Message(destination={bus_name!r}, path=path,
            interface=interface, member=name, signature="".join(signature), body=body))
        print(f"{{interface}}.{{name}}", reply.error_name or "ok", flush=True)
asyncio.run(main())
"""


@contextmanager
def reachable_directory() -> Iterator[Path]:
    """Creates a directory that other users can reach, unlike those of pytest."""
    with tempfile.TemporaryDirectory(prefix="vastsky-bus-") as directory:
        os.chmod(directory, 0o755)
        yield Path(directory)


async def call_as_nobody(address: str, calls: Sequence[Call]) -> dict[str, str]:
    """Returns the error's name, or "ok", by interface and member."""
    program = _PROGRAM.format(
        nobody=NOBODY, address=address, texts=_TEXTS, calls=calls, bus_name=BUS_NAME
    )
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-c", program, stdout=subprocess.PIPE
    )
    said, _ = await asyncio.wait_for(process.communicate(), LIMIT_S)
    return dict(line.split(" ") for line in said.decode().splitlines())
