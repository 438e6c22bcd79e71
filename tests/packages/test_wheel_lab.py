"""The wheel on a stock Debian host, without the packages and without systemd-python.

The tests run in order on one guest.
"""

import json
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.packages.built import tool
from tools.cluster.cluster import eventually
from tools.lab.guest import Disk, Guest
from tools.lab.lab import Lab
from vastskyd.model.units import MIB

pytestmark = pytest.mark.lab

ROOT = Path(__file__).resolve().parents[2]
BIN = "/opt/vastsky/bin"
LIMIT_S = 600
DISKS = ("d1", "d2")


def build_wheel(work: Path) -> Path:
    """Builds in a copy, because setuptools writes into the source tree."""
    for name in ("vastskyd", "units", "rules.d", "packaging"):
        shutil.copytree(ROOT / name, work / name, ignore=shutil.ignore_patterns("__pycache__"))
    for name in ("pyproject.toml", "README.md", "LICENSE"):
        shutil.copy(ROOT / name, work)
    tool(sys.executable, "-m", "pip", "wheel", "--no-deps", "--wheel-dir", work, work)
    (wheel,) = work.glob("vastskyd-*.whl")
    return wheel


def download_pip(work: Path) -> Path:
    """The guest has no pip, and the one of this environment may be too old for its Python."""
    tool(sys.executable, "-m", "pip", "download", "--no-deps", "--dest", work, "pip==25.1.1")
    (wheel,) = work.glob("pip-*.whl")
    return wheel


@pytest.fixture(scope="module")
def guest(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Guest]:
    work = tmp_path_factory.mktemp("wheel")
    wheel, pip = build_wheel(work), download_pip(work)
    with Lab() as lab:
        lab.up({"host": [Disk(name, 128 * MIB) for name in DISKS]})
        guest = lab["host"]
        for file in (wheel, pip):
            guest.put(f"/root/{file.name}", file.read_bytes())
        guest.run(
            "umask 022 && rm -r /usr/lib/python3/dist-packages/systemd"
            " && python3 -m venv --without-pip --system-site-packages /opt/vastsky"
            f" && ! {BIN}/python -c 'import systemd.journal'"
            f" && {BIN}/python /root/{pip.name}/pip install --no-index --no-deps"
            f" /root/{wheel.name}",
            LIMIT_S,
        )
        yield guest


def ctl(guest: Guest, words: str) -> str:
    return guest.run(f"{BIN}/vastskyctl {words} 2>&1", LIMIT_S).stdout


def status(guest: Guest) -> Any:
    return json.loads(ctl(guest, "status --json"))


def unit_property(guest: Guest, name: str) -> str:
    return guest.run(f"systemctl show -P {name} vastskyd", LIMIT_S).stdout.strip()


def test_the_hint_leads_to_a_running_daemon(guest: Guest) -> None:
    hint = guest.run(f"! {BIN}/vastskyctl status 2>&1", LIMIT_S).stdout
    assert "vastskyd --install-system-files" in hint
    output = guest.run(f"{BIN}/vastskyd --install-system-files", LIMIT_S).stdout
    assert "warning" not in output
    guest.run("systemctl enable --now vastskyd && systemctl reload vastskyd", LIMIT_S)
    guest.run("pkaction --action-id org.vastsky.vastsky1.manage-cluster", LIMIT_S)
    assert "vastskyd[journal]" in guest.run("journalctl -o cat -u vastskyd", LIMIT_S).stdout


def test_a_loadable_module_is_found_from_inside_the_sandbox(guest: Guest) -> None:
    guest.run("rmmod dm_round_robin", LIMIT_S)
    assert "warning" not in ctl(guest, "cluster init --single --address 10.77.0.10")
    ctl(guest, f"disk enrol {' '.join(map(guest.disk_link, DISKS))}")
    assert status(guest)["health"] == "ok"


def test_missing_prerequisites_are_listed_until_they_are_restored(guest: Guest) -> None:
    process = unit_property(guest, "MainPID")
    files = "/usr/sbin/mdadm /usr/lib/modules/$(uname -r)/modules.dep"
    guest.run(f"set -e; for f in {files}; do mv $f $f.moved; done", LIMIT_S)
    try:
        eventually("both are reported", lambda: len(status(guest)["problems"]) >= 2, 120)
        found = status(guest)
    finally:
        guest.run(f"set -e; for f in {files}; do mv $f.moved $f; done", LIMIT_S)
    assert found["health"] == "degraded"
    assert "missing kernel modules: dm-round-robin;" in found["problems"][0]
    assert "apt install mdadm" in found["problems"][1]
    eventually("health is ok", lambda: status(guest)["health"] == "ok", 120)
    assert unit_property(guest, "MainPID") == process


def test_a_volume_is_attached_written_and_read(guest: Guest) -> None:
    ctl(guest, "volume create data 32M")
    guest.run("systemctl start vastsky-attach@data", LIMIT_S)
    guest.wait_paths(["/dev/vastsky/data"])
    guest.run(
        "head -c 4M /dev/urandom >/root/data"
        " && dd if=/root/data of=/dev/vastsky/data bs=1M oflag=direct conv=fsync"
        " && dd if=/dev/vastsky/data bs=1M count=4 iflag=direct | cmp - /root/data",
        LIMIT_S,
    )


def test_the_watchdog_is_notified(guest: Guest) -> None:
    name = "WatchdogTimestampMonotonic"
    before = unit_property(guest, name)
    eventually("the next notification", lambda: unit_property(guest, name) != before, 120)
    assert unit_property(guest, "NRestarts") == "0"


def test_removal_is_refused_until_the_volume_is_detached(guest: Guest) -> None:
    remove = f"{BIN}/vastskyd --remove-system-files 2>&1"
    assert "volume data is attached here" in guest.run(f"! {remove}", LIMIT_S).stdout
    guest.run("systemctl stop vastsky-attach@data", LIMIT_S)
    eventually("the files are removed", lambda: guest.run(remove, LIMIT_S).stdout, 120)
    assert unit_property(guest, "ActiveState") == "inactive"
    places = "/usr/local /usr/share/polkit-1 /etc/dbus-1 /etc/systemd"
    left = guest.run(f"find {places} -iname '*vastsky*' -not -path '*vastsky-lab*'", LIMIT_S)
    assert left.stdout == ""
