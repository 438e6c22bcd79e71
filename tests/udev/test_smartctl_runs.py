"""Calls smartctl with the right options, and accepts all its exit statuses."""

import json
from collections.abc import Sequence
from pathlib import Path

import pytest

from vastskyd.kernel import subprocesses
from vastskyd.kernel.subprocesses import Outcome
from vastskyd.model.cluster.smart import SmartHealth
from vastskyd.udev.smartctl import TIMEOUT_S, LinuxSmart

OUTPUTS = Path(__file__).parent / "smart"
DISK = "/dev/disk/by-id/wwn-1"


@pytest.mark.parametrize(
    ("name", "status", "health"),
    [
        ("sata-hdd-wd-red", 0, SmartHealth.PASSED),
        ("sata-hdd-growing", 64, SmartHealth.PASSED),
        ("sata-hdd-failing", 88, SmartHealth.FAILING),
        ("sata-standby", 2, None),
        ("captured/virtio-blk", 1, SmartHealth.UNKNOWN),
    ],
)
async def test_smartctl_queries_the_disk(
    monkeypatch: pytest.MonkeyPatch, name: str, status: int, health: SmartHealth | None
) -> None:
    async def answer(argv: Sequence[str], timeout_s: float, *, ok: Sequence[int] = (0,)) -> Outcome:
        assert argv[0] == "smartctl"
        assert argv[-1] == DISK
        assert "--nocheck=standby" in argv
        assert timeout_s == TIMEOUT_S
        assert status in ok
        output = (OUTPUTS / f"{name}.json").read_text()
        assert list(argv[:-1]) == json.loads(output)["smartctl"]["argv"][:-1], "else it lacks some"
        return Outcome(tuple(argv), status, output, "")

    monkeypatch.setattr(subprocesses, "run", answer)
    reading = await LinuxSmart().read(DISK)
    assert (None if reading is None else reading.health) == health


@pytest.mark.parametrize(
    ("name", "is_nvme"), [("nvme0n1", True), ("nvme1n2p3", True), ("sda", False)]
)
async def test_nvme_logs_are_read_for_all_namespaces(monkeypatch, tmp_path, name, is_nvme) -> None:
    async def answer(argv: Sequence[str], timeout_s: float, *, ok: Sequence[int] = (0,)) -> Outcome:
        assert ("--device=nvme,0xffffffff" in argv) == is_nvme
        return Outcome(tuple(argv), 0, (OUTPUTS / "nvme-samsung-pm9a3.json").read_text(), "")

    monkeypatch.setattr(subprocesses, "run", answer)
    (link := tmp_path / "wwn-1").symlink_to(name)
    assert (await LinuxSmart().read(str(link))).health is SmartHealth.PASSED


async def test_wake_queries_a_disk_in_standby(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def answer(argv: Sequence[str], timeout_s: float, *, ok: Sequence[int] = (0,)) -> Outcome:
        assert "--nocheck=never" in argv
        assert "--nocheck=standby" not in argv
        return Outcome(tuple(argv), 0, (OUTPUTS / "sata-hdd-wd-red.json").read_text(), "")

    monkeypatch.setattr(subprocesses, "run", answer)
    assert await LinuxSmart().read(DISK, wake=True) is not None


@pytest.mark.parametrize(
    ("name", "rate", "read", "is_long"),
    [
        ("sata-hdd-wd-red", 5400, {"enabled": True, "deciseconds": 70}, False),
        ("sata-hdd-wd-red", 5400, {"enabled": True, "deciseconds": 100}, True),
        ("sata-hdd-wd-red", 5400, {"enabled": False}, True),
        ("sata-hdd-wd-red", 5400, None, True),
        ("sata-ssd-samsung-870", 0, {"enabled": False}, False),
        ("sas-hdd-seagate", 7200, None, False),
    ],
)
async def test_enrolment_reads_the_limit_of_retries(monkeypatch, name, rate, read, is_long) -> None:
    async def answer(argv: Sequence[str], timeout_s: float, *, ok: Sequence[int] = (0,)) -> Outcome:
        found = json.loads((OUTPUTS / f"{name}.json").read_text()) | {"rotation_rate": rate}
        if read and "--log=scterc" in argv:
            found["ata_sct_erc"] = {"read": read}
        return Outcome(tuple(argv), 0, json.dumps(found), "")

    monkeypatch.setattr(subprocesses, "run", answer)
    assert (await LinuxSmart().read(DISK, wake=True)).long_retries == is_long
    assert not (await LinuxSmart().read(DISK)).long_retries
