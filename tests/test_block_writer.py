"""The libvirt test's guest reports a failing disk. It runs in a bare QEMU here."""

import os
import subprocess

import pytest

from tests.cluster.apart.block_writer_fixtures import boot_sector, written_sectors
from tests.waiting import block_until
from tools.lab.emulator import ensure_emulator

pytestmark = pytest.mark.long


@pytest.mark.parametrize(
    ("request_type", "policy", "written"),
    [
        ("write", "report", [1, 2]),
        ("read", "report", [1, 2, 3, 4]),
        ("write", "ignore", [1, 2, 3, 4]),
    ],
    ids=["failed write", "failed read", "lost write"],
)
def test_a_fault_in_the_third_sector_is_reported(tmp_path, request_type, policy, written):
    (tmp_path / "disk").write_bytes(boot_sector(tmp_path).ljust(1 << 20, b"\0"))
    (tmp_path / "rules").write_text(
        f'[inject-error]\nevent = "write_aio"\niotype = "{request_type}"\nsector = "3"\n'
    )
    (serial := tmp_path / "serial").touch()
    emulator = ensure_emulator()
    options = (
        "-nodefaults -no-user-config -display none -m 16 -serial file:serial"
        f" -drive file=blkdebug:rules:disk,format=raw,if=virtio,werror={policy}"
    )
    command, environment = [*emulator.prefix, *options.split()], os.environ | emulator.environment
    with subprocess.Popen(command, cwd=tmp_path, env=environment) as qemu:
        try:
            block_until(lambda: serial.stat().st_size > len("0001\n") * len(written))
        finally:
            qemu.kill()
    assert written_sectors(serial.read_text()[:-1]) == written
    with pytest.raises(AssertionError, match="I/O error or wrong data"):
        written_sectors(serial.read_text())
