"""Runs calls of coreutils with both implementations. test_steps.py does so for served volumes."""

import re
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests import coreutils
from tests.kernel.loops import loop_device
from tests.services.namespace import namespace
from vastskyd.kernel.devicemapper import freeze
from vastskyd.model.units import MIB
from vastskyd.objects.cluster import index
from vastskyd.objects.errors import ConfigError

pytestmark = pytest.mark.long
ROOT = Path(__file__).resolve().parents[1]
PROBES = re.findall(r'PROGRAM!="(.*/od .*?)"', (ROOT / "rules.d/63-vastsky.rules").read_text())


@pytest.fixture(params=coreutils.BOTH)
def host(request):
    with namespace() as space:
        coreutils.select(space, request.param)
        space.sh("mount -t tmpfs none /srv; mkfifo /srv/hung")
        yield space


@pytest.mark.parametrize(("slot", "offset"), [(0, 65536), (1, 1638400)])
def test_udev_reads_the_magic_and_gives_up_on_a_hung_disk(host, slot, offset):
    host.path("/srv/disk").write_bytes(bytes(offset) + b"VASTSKY\0more")
    assert host.sh(f"devnode=/srv/disk; {PROBES[slot]}").endswith("56 41 53 54 53 4b 59 00\n")
    host.sh(f"devnode=/srv/hung; ! {PROBES[slot].replace('KILL 5', 'KILL 0.3')}")


def test_a_freeze_ends_although_the_daemon_hangs(host):
    script = freeze._FREEZE.format(hold_s=0.2).replace("fsfreeze", "echo")
    done = host.run("env", "--chdir=/srv", "sh", "-c", f"exec <>hung; {script}")
    assert done.stdout.endswith("--unfreeze .\n")


def test_a_report_gives_up_on_a_hung_command(host):
    code = "import vastskyd.cli.report as r; r.LIMIT_S = 0.2; print(r._run(['cat', '/srv/hung']))"
    assert host.run(sys.executable, "-c", code).stdout.startswith("(-9, ")


def test_the_manual_restores_the_pieces_of_a_backup(host):
    page = (ROOT / "docs/guide/backups.md").read_text()
    script = re.search(r"\| (tar -x .*?)```", page, re.DOTALL)[1]
    host.sh(f"cd /srv; printf a >0000; printf b >0010; SIZE=12; tar -c 0010 0000 | {script}")
    assert host.path("/srv/volume.img").read_bytes() == b"a" + bytes(9) + b"b\0"


def test_the_smb_unit_replaces_its_passwords(host):
    script = re.search(
        r'(install .* new smbpasswd)"', (ROOT / "units/vastsky-smb@.service").read_text()
    )
    host.sh("cd /srv; echo a >smbpasswd; mkdir s; echo b >s/smbpasswd")
    host.sh(f"cd /srv; {script[1].replace('/run/settings', 's')}")
    assert host.sh("cd /srv; stat -c %a smbpasswd; cat smbpasswd") == "600\nb\n"


def test_the_csi_driver_reads_a_volume(host, tmp_path):
    code = (
        "import asyncio, sys; from vastskyd.drivers.csi.devices import Devices;"
        "print([asyncio.run(Devices().is_readable(each)) for each in sys.argv[1:]])"
    )
    with loop_device(tmp_path, MIB) as device:
        assert host.run(sys.executable, "-c", code, device, "/srv/none").stdout == "[True, False]\n"


def test_a_failed_flush_of_a_new_index_is_reported(tmp_path, monkeypatch):
    index._sync_file_system(tmp_path)
    monkeypatch.setattr("ctypes.CDLL", lambda *_, **__: Mock(syncfs=lambda _: -1))
    with pytest.raises(ConfigError, match="cannot flush"):
        index._sync_file_system(tmp_path)
