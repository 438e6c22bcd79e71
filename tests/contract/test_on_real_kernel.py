"""Runs the kernel's contract suites in a guest of the lab, against Linux itself."""

import io
import os
import tarfile
from collections.abc import Mapping
from dataclasses import replace
from importlib.metadata import distribution
from pathlib import Path

import pytest

from tools.lab.guest import Disk, Guest, Result
from tools.lab.lab import Lab

ROOT = Path(__file__).parents[2]
SHIPPED = (
    "vastskyd",
    "tests/__init__.py",
    "tests/free_port.py",
    "tests/idle_time_loop.py",
    "tests/requirements.py",
    "tests/waiting.py",
    "tests/contract",
    "tests/transports",
    "pyproject.toml",
    "rules.d",
    "units",
    "packaging",
)
# All pure Python: this host's copies serve the guest's newer Python as well.
RUNNER = ("pytest", "pytest-asyncio", "pluggy", "iniconfig", "packaging")
# By guest: each has one core, and they are to end at about the same time.
SUITES = {
    "store1": ("contract/test_md.py", "contract/test_flushes.py"),
    "store2": (
        "contract/test_dm.py",
        "contract/test_disks.py",
        "contract/test_udev.py",
        "contract/test_nbd.py",
        "transports/test_systemd_lab.py",
    ),
}
# What few volumes use, what seldom happens to one, and exports, whose contract the quick tests hold
# against the real server already.
RARER_SUITES = {
    "store1": (
        "contract/test_mirror.py",
        "contract/test_copying.py",
        "contract/test_thin_pools.py",
        "contract/test_frozen_volumes.py",
        "contract/test_discards.py",
    ),
    "store2": (
        "contract/test_kernel_targets.py",
        "contract/test_served_volumes.py",
        "contract/test_exports.py",
        "contract/test_md_resize.py",
        "contract/test_md_bad_blocks.py",
        "contract/test_dm_taken.py",
        "contract/test_slow_disk.py",
        "contract/test_late_writes.py",
        "contract/test_smart.py",
    ),
}
TIMEOUT_S = 900
# A test takes seconds, and up to a minute where the machine is busy. One that hangs says where, and
# ends the run.
ONE_TEST_S = 600
HUNG = "\nThe run was ended: its time was up."
# Some of these suites, or tests in them, for who tries something out.
ONLY = tuple(os.environ.get("VASTSKY_CONTRACT_ONLY", "").split())


def shipment() -> bytes:
    def without_caches(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
        return None if "__pycache__" in member.name else member

    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode="w") as archive:
        for name in SHIPPED:
            archive.add(ROOT / name, name, filter=without_caches)
        for name in RUNNER:
            runner = distribution(name)
            for file in runner.files or ():
                if "__pycache__" not in file.parts and ".." not in file.parts:
                    archive.add(str(runner.locate_file(file)), f"site/{file}")
    return content.getvalue()


@pytest.mark.lab
def test_on_a_real_kernel() -> None:
    check({"store1": ONLY} if ONLY else SUITES)


@pytest.mark.lab
@pytest.mark.long
def test_rarer_layers_on_a_real_kernel() -> None:
    check(RARER_SUITES)


def check(suites: Mapping[str, tuple[str, ...]]) -> None:
    """Runs the suites, each in its guest. None may fail or be skipped."""
    with Lab() as lab:
        lab.up({name: [Disk("d1"), Disk("d2"), Disk("d3")] for name in suites})
        content = shipment()
        done = lab.each(lambda guest: run_suites(guest, content, suites[guest.name]), suites)
    failed = []
    for result in done.values():
        last = result.stdout.strip().rpartition("\n")[2]
        if result.exit != 0 or " passed" not in last or "skipped" in last:
            failed.append(result.stdout + result.stderr)
        else:
            print(result.stdout)
    if failed:
        pytest.fail("\n".join(failed), pytrace=False)


def run_suites(guest: Guest, content: bytes, suites: tuple[str, ...]) -> Result:
    guest.put("/root/contract.tar", content)
    guest.run(
        "mkdir /root/contract && cd /root/contract && tar xf ../contract.tar"
        # As postinst does it: rules that name a user are read when there is one.
        " && systemd-sysusers packaging/sysusers.d/vastskyd.conf"
        " && systemd-tmpfiles --create packaging/tmpfiles.d/vastskyd.conf"
        " && cp rules.d/*.rules /etc/udev/rules.d/ && udevadm control --reload",
        timeout_s=60,
    )
    done = guest.run(
        "cd /root/contract && PYTHONPATH=site VASTSKY_CONTRACT_WORLD=lab"
        " python3 -m pytest -p no:cacheprovider -v --tb=short --durations=8"
        f" -o faulthandler_timeout={ONE_TEST_S} -o faulthandler_exit_on_timeout=true"
        f" --override-ini=addopts= {' '.join(f'tests/{name}' for name in suites)} >output 2>&1",
        timeout_s=TIMEOUT_S,
        check=False,
    )
    # Read by itself, so that it is there if the time was up, too.
    said = guest.run("tail -n 150 /root/contract/output").stdout
    return replace(done, stdout=said + HUNG if done.timed_out else said)
