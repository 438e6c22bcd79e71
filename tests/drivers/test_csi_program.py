"""Tests vastsky-csi over gRPC, with real file systems on loop devices."""

import asyncio
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from tests.drivers.csi_client import BLOCK, MOUNT, SHARED, CallError, new_volume
from tests.drivers.csi_fixtures import Driver, running_driver
from tests.kernel.ext4_fixtures import write_fast_commits
from tests.requirements import require_program
from vastskyd.drivers.csi import arguments
from vastskyd.drivers.csi.devices import Devices
from vastskyd.model.units import MIB

POD = "0f3c2a9e-1111-2222-3333-444455556666"
XFS = MOUNT | {"mount": {"fs_type": "xfs"}}


@pytest.fixture
def driver() -> Iterator[Driver]:
    with running_driver() as running:
        yield running


class Use:
    """A new volume, whose calls are all made twice."""

    def __init__(self, driver: Driver, name: str, capability: Any = MOUNT, **more: Any) -> None:
        self.driver = driver
        self.volume = driver("CreateVolume", **new_volume(name, capability, **more)).volume
        self.staging = {"staging_target_path": f"{driver.folder}/{name} staged"}
        self.staged = self.staging | {"volume_capability": capability}
        self.target = f"{driver.folder}/{name}-pod"

    def __call__(self, method: str, **fields: Any) -> Any:
        one, other = (self.driver(method, volume_id=self.volume.volume_id, **fields) for _ in "12")
        assert one == other
        return one

    def start(self, **more: Any) -> Path:
        self("NodeStageVolume", **self.staged)
        self("NodePublishVolume", **self.staged, target_path=self.target, **more)
        return self.driver.inside(self.target)

    def stop(self) -> None:
        self("NodeUnpublishVolume", target_path=self.target)
        self("NodeUnstageVolume", **self.staging)
        assert not os.path.exists(self.target)
        assert str(self.driver.folder) not in Path(f"/proc/{self.driver.pid}/mounts").read_text()


def test_file_system_keeps_its_data_and_is_formatted_only_once(driver: Driver) -> None:
    use = Use(driver, "files", MOUNT | {"access_mode": {"mode": 6}})
    (use.start() / "file").write_text("kept")
    with pytest.raises(CallError, match=r"FAILED_PRECONDITION.*one writer"):
        use("NodePublishVolume", **use.staged, target_path=f"{use.target}2")
    with pytest.raises(CallError, match="ALREADY_EXISTS"):
        use.start(readonly=True)
    with pytest.raises(CallError, match="FAILED_PRECONDITION"):
        use("DeleteVolume")
    stats = use("NodeGetVolumeStats", volume_path=use.target)
    assert 0 < stats.usage[0].used < stats.usage[0].total <= 16 * MIB
    assert not stats.volume_condition.abnormal
    use.stop()
    file = use.start(readonly=True) / "file"
    assert file.read_text() == "kept"
    with pytest.raises(OSError, match="Read-only"):
        file.unlink()
    subprocess.run(("umount", "-N", str(driver.pid), use.target), check=True)  # as if fenced
    assert use("NodeGetVolumeStats", volume_path=use.target).volume_condition.abnormal
    with pytest.raises(PermissionError):
        file.touch()
    use.stop()
    os.truncate(driver.folder / "files.img", 0)
    with pytest.raises(CallError, match=r"UNAVAILABLE: `tune2fs.*repair it with `fsck"):
        use.start()
    use.stop()
    use("DeleteVolume")


@pytest.mark.long
def test_fast_commits_survive_a_power_cut(driver: Driver) -> None:
    use = Use(driver, "files")
    image = driver.folder / "files.img"
    written = write_fast_commits(image)
    subprocess.run(["debugfs", "-wR", "ssv state 3", image], check=True)  # "with errors"
    assert (use.start() / "file").read_bytes() == written
    use.stop()
    assert "with errors" not in subprocess.check_output(["tune2fs", "-l", image], text=True)


@pytest.mark.long
def test_fast_commits_survive_a_mount_without_replay(driver: Driver) -> None:
    use = Use(driver, "files")
    written = write_fast_commits(driver.folder / "files.img")
    capability = MOUNT | {"mount": {"mount_flags": ["ro", "noload"]}}
    use("NodeStageVolume", **use.staging, volume_capability=capability)
    use("NodeUnstageVolume", **use.staging)
    assert (use.start() / "file").read_bytes() == written
    use.stop()


def test_mounts_in_other_namespaces_block_neither_publish_nor_unstage(driver: Driver) -> None:
    use = Use(driver, "files")
    (use.start() / "file").write_text("kept")
    device = os.path.realpath(driver.folder / "dev/files")
    copy = ("nsenter", "-m", "-t", str(driver.pid), "unshare", "-m", "sh", "-c", "echo; read x")
    with subprocess.Popen(copy, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as pod:
        assert pod.stdout.readline()
        for path in (use.target, *use.staging.values()):
            subprocess.run(("umount", "-N", str(driver.pid), path), check=True)
        use("NodePublishVolume", **use.staged, target_path=use.target)
        assert (driver.inside(use.target) / "file").read_text() == "kept"
        use.stop()
        assert device not in Path(f"/proc/{pod.pid}/mounts").read_text()
    assert os.path.isdir(*use.staging.values())


@pytest.mark.long
def test_xfs_grows_online_and_when_it_is_staged(driver: Driver) -> None:
    require_program("mkfs.xfs", "xfsprogs")
    use = Use(driver, "xfs", XFS)
    assert use.volume.capacity_bytes == 300 * MIB
    before = os.statvfs(path := use.start()).f_blocks
    use("ControllerExpandVolume", capacity_range={"required_bytes": 340 * MIB})
    use("NodeExpandVolume", volume_path=use.target)
    assert os.statvfs(path).f_blocks == before + 40 * 256
    use.stop()
    use("ControllerExpandVolume", capacity_range={"required_bytes": 360 * MIB})
    assert os.statvfs(use.start()).f_blocks == before + 60 * 256
    use.stop()


@pytest.mark.long
def test_block_volume_gets_its_limits(driver: Driver) -> None:
    use = Use(driver, "raw", BLOCK, parameters={"read-iops": "50", "write-bandwidth": "1M"})
    context = {**use.volume.volume_context, "csi.storage.k8s.io/pod.uid": POD}
    with pytest.raises(CallError, match="has no cgroup"):
        use.start(volume_context=context)
    systemd = f"kubepods-burstable.slice/kubepods-burstable-pod{POD.replace('-', '_')}.slice"
    for cgroup in (f"kubepods.slice/{systemd}", f"kubepods/pod{POD}"):
        limits = driver.folder / "cgroup" / cgroup / "io.max"
        limits.parent.mkdir(parents=True)
        limits.touch()
        minor = os.minor(use.start(volume_context=context).stat().st_rdev)
        assert limits.read_text() == f"7:{minor} riops=50 wbps={MIB}\n"
        limits.unlink()
    assert use("NodeGetVolumeStats", volume_path=use.target).usage[0].total == 16 * MIB
    use.stop()


def test_refused_volume_is_not_created(driver: Driver) -> None:
    refusals = [
        ({"parameters": {"replicas": "2"}}, "INVALID_ARGUMENT: unknown parameter 'replicas'"),
        ({"parameters": {"thin": "yes"}}, "INVALID_ARGUMENT: parameter thin"),
        ({"parameters": {"read-iops": "0"}}, "INVALID_ARGUMENT: parameter read-iops"),
        ({"parameters": {"ü" * 9000: ""}}, "INVALID_ARGUMENT: unknown"),
        ({"capability": MOUNT | {"access_mode": SHARED["access_mode"]}}, "several nodes"),
        ({"capability": MOUNT | {"mount": {"fs_type": "ntfs"}}}, "use ext4 or xfs"),
        ({"volume_capabilities": []}, "INVALID_ARGUMENT: the request lacks"),
        ({"capacity_range": {"limit_bytes": MIB}}, "OUT_OF_RANGE"),
        ({"mib": 8 << 20}, "RESOURCE_EXHAUSTED"),
        ({"volume_content_source": {"snapshot": {"snapshot_id": "a@b"}}}, "NOT_FOUND"),
    ]
    for fields, refusal in refusals:
        with pytest.raises(CallError, match=refusal):
            driver("CreateVolume", **new_volume("refused", **fields))
    with pytest.raises(CallError, match="NOT_FOUND"):
        driver("ControllerGetVolume", volume_id="refused")


@pytest.mark.parametrize("kind", ["ext4", pytest.param("xfs", marks=pytest.mark.long)])
def test_only_an_incomplete_file_system_is_formatted_again(tmp_path: Path, kind: str) -> None:
    require_program(f"mkfs.{kind}", "xfsprogs" if kind == "xfs" else "e2fsprogs")

    def format_and_identify() -> bytes:
        asyncio.run(Devices(tmp_path).format("v", kind))
        return subprocess.check_output((require_program("blkid", "util-linux"), "-p", file.name))

    with open(tmp_path / "v", "wb") as file:
        file.truncate(arguments.MINIMUM_BYTES[kind])
        first = format_and_identify()
        assert format_and_identify() == first
        os.pwrite(file.fileno(), b"\1", {"ext4": 1080, "xfs": 126}[kind])
        assert format_and_identify() != first


async def test_unreadable_volume_is_not_formatted(tmp_path: Path) -> None:
    (tmp_path / "v").symlink_to("/proc/self/mem")  # address 0 is not mapped
    with pytest.raises(OSError, match="Input/output error"):
        await Devices(tmp_path).format("v", "ext4")


@pytest.mark.parametrize("path", ["/", "/pvc-1", "/srv/docs"])
@pytest.mark.parametrize(("host", "ip"), [("192.0.2.9", "192.0.2.9"), ("[fd00::9]", "fd00::9")])
async def test_the_kernel_gets_only_the_ip_of_a_share(
    tmp_path, monkeypatch, host, ip, path
) -> None:
    monkeypatch.setattr("vastskyd.drivers.csi.devices.run", run := AsyncMock())
    await Devices(tmp_path).mount_share(f"{host}:{path}", tmp_path / "target", ())
    *_, options, source, _ = run.call_args.args[0]
    assert (options.split(",")[-1], source) == (f"addr={ip}", f"{host}:{path}")


def test_man_page_lists_the_parameters() -> None:
    page = (Path(__file__).parents[2] / "docs/man/vastsky-csi.8.md").read_text()
    assert all(
        f"**{name}**" in page for name in (*arguments.OPTIONS, *arguments.LIMITS, *arguments.SHARE)
    )


def test_missing_dependency_names_the_extra() -> None:
    program = "import sys; sys.modules['google'] = None; import vastskyd.drivers.csi.__main__"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, check=False)
    assert (done.returncode, b"Traceback" in done.stderr) == (1, False)
    assert b"pip install 'vastskyd[csi]'" in done.stderr
