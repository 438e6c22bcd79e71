"""Runs a test with this machine's QEMU, and with Debian 13's, which the lab provides."""

import os
from collections.abc import AsyncIterator

import pytest

from tests.contract.exports_world import QemuWorld, qemu_world
from tools.lab.emulator import ensure_emulator
from vastskyd.kernel.subprocesses import run


@pytest.fixture(params=["installed", pytest.param("debian-13", marks=pytest.mark.lab)])
async def world(
    request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[QemuWorld]:
    if request.param == "debian-13":
        monkeypatch.setenv("VASTSKY_QSD", " ".join(ensure_emulator().storage_daemon))
    async with qemu_world() as found:
        yield found


async def major_version() -> int:
    program = os.environ.get("VASTSKY_QSD", "qemu-storage-daemon").split()
    said = (await run((*program, "--version"), 30)).output
    return int(said.split()[2].split(".")[0])
