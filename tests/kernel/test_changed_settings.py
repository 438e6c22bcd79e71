"""Kernel settings that another program has changed are restored or reported."""

import subprocess
from types import SimpleNamespace

import pytest

from tests.kernel.calls_here import CallsHere
from vastskyd.kernel import flushes, modules, queue_settings, sysfs
from vastskyd.kernel.devicemapper import thin_pools
from vastskyd.kernel.md import windows
from vastskyd.kernel.md.arrays import LinuxMd
from vastskyd.model.device_names import (
    BaseName,
    CipherName,
    LegName,
    LinkName,
    PoolName,
    VolumeDeviceName,
    extent_dm_uuid,
)
from vastskyd.transports.iscsi import initiator as iscsi
from vastskyd.transports.nbd import queue_limits
from vastskyd.transports.nvme import initiator as nvme
from vastskyd.transports.queue_monitor import QueueMonitor

ID = "0123456789abcdef01234567"


@pytest.fixture
def put(tmp_path, monkeypatch):
    def write(directory, **values):
        (tmp_path / directory).mkdir(parents=True, exist_ok=True)
        for name, value in values.items():
            (tmp_path / directory / name).write_text(str(value))
        return tmp_path / directory

    monkeypatch.setattr(sysfs, "BLOCK", tmp_path)
    monkeypatch.setattr(sysfs, "write_attribute", lambda path, value: path.write_text(value))
    return write


@pytest.mark.parametrize(
    ("level", "before", "after"),
    [("raid1", "1024", "8192"), ("raid1", "max", "max"), ("raid5", "1024", "1024")],
)
async def test_a_foreign_limit_does_not_pause_a_rebuild(put, level, before, after):
    put("md1", size=8192)
    md = put("md1/md", level=level, sync_action="recover", sync_max=before)
    await LinuxMd(CallsHere()).set_sync_rate("/dev/md1", 100, 200)
    assert (md / "sync_max").read_text() == after


async def test_an_unchanged_rate_does_not_make_md_sleep_in_a_parity_window(put):
    md = put("md1/md", level="raid5", sync_speed_max=200)
    windows._take_rate(md)
    unreached = (md / "sync_speed_max").read_text()
    for rate, expected in ((200, unreached), (300, "300")):
        await LinuxMd(CallsHere()).set_sync_rate("/dev/md1", 100, rate)
        assert (md / "sync_speed_max").read_text() == expected


def test_a_pools_status_restores_the_no_space_timeout(put, monkeypatch):
    timeout = put("parameters", no_space_timeout=60) / "no_space_timeout"
    active = SimpleNamespace(flags=thin_pools.Flag.ACTIVE_PRESENT, minor=1)
    state = thin_pools.PoolStatus("", frozenset(), thin_pools.PoolCondition.WRITABLE)
    monkeypatch.setattr(thin_pools, "_NO_SPACE_TIMEOUT", timeout)
    monkeypatch.setattr(thin_pools.active_table, "own", lambda *_: active)
    monkeypatch.setattr(thin_pools.pool_steps, "state", lambda _: state)
    thin_pools._status(PoolName(ID, 1))
    assert timeout.read_text() == "0"


@pytest.fixture
def devices(put, tmp_path, monkeypatch):
    """A host's devices, with the settings that vastskyd gives them."""
    monkeypatch.setattr(queue_settings, "_RECORDS", tmp_path / "records")
    monkeypatch.setattr(modules, "kernel_version", lambda: (6, 12))
    volume, leg = VolumeDeviceName(ID, 1).dm_uuid(), LegName(ID, 0, ID[:16], 1).dm_uuid()
    put("sda/sda1", partition=1)
    for name, uuid, below in (
        ("dm-extent", extent_dm_uuid(ID[:16]), "sda/sda1"),
        ("dm-leg", leg, "nbd0 nbd1 sdb nvme0n1"),
        ("dm-link", LinkName(ID, 1).dm_uuid(), "nbd2"),
        ("dm-raid", volume, "md1"),
        ("dm-single", volume, "dm-leg"),
        ("dm-base", BaseName(ID, 1).dm_uuid(), "md1"),
        ("dm-pool", PoolName(ID, 1).dm_uuid(), ""),
        ("dm-thin", volume, "dm-pool md1"),
        ("dm-cipher", CipherName(ID, None, 1).dm_uuid(), "dm-pool"),
        ("dm-crypt", volume, "dm-cipher"),
        ("dm-foreign", "LVM-x", "nbd9"),
    ):
        put(f"{name}/dm", uuid=uuid)
        for each in map(put, below.split()):
            (put(f"{name}/slaves") / each.name).symlink_to(each)
    put("nvme0c0n1")
    for sequence, name in enumerate(sysfs.names(tmp_path), 1):
        put(name, diskseq=sequence)
        put(f"{name}/queue", iostats=1, fua=1, write_cache="write back", discard_max_bytes=0)
    for index, (path, timeout_s) in enumerate(
        ((f"{ID[:16]}:1:0", 60), (f"{ID[:16]}:1:0:1:ab", 60), (f"{ID}.1:1:0", 0))
    ):
        put(f"nbd{index}", backend=f"vastsky:{path}")
        queue_limits.bound(index, timeout_s)
    flushes.omit("nbd0")
    put("sdb/device")
    iscsi._set_request_timeout("sdb", 7)
    (put("nvme0") / "nvme0c0n1").symlink_to(put("nvme0c0n1"))
    monkeypatch.setattr(nvme, "_CONTROLLERS", tmp_path)
    monkeypatch.setattr(
        nvme, "_controllers", lambda: [SimpleNamespace(name="nvme0", disk="nvme0n1")]
    )
    nvme._set_limits("nvme0", 9)


async def lasting_problem():
    monitor = QueueMonitor(CallsHere())
    await monitor.check()
    await monitor.check()
    return monitor.problem()


@pytest.mark.parametrize(
    ("device", "name", "changed", "restored"),
    [
        ("nbd0", "nr_requests", 128, 32),
        ("nbd2", "nr_requests", 32, 16),
        ("nbd0", "max_sectors_kb", 1280, 512),
        ("nvme0n1", "max_sectors_kb", 1280, nvme._REQUEST_KIB),
        ("nbd0", "io_timeout", 30000, 60000),
        ("sdb", "io_timeout", 30000, 7000),
        ("nvme0c0n1", "io_timeout", 30000, 9000),
        ("nbd0", "write_cache", "write back", "write through"),
        *(
            (each, "write_cache", "write through", "write back")
            for each in ("nbd1", "md1", "dm-extent")
        ),
        *((each, "discard_max_bytes", 4096, 0) for each in ("dm-raid", "dm-single", "dm-base")),
        *((each, "iostats", 0, 1) for each in ("sda", "dm-extent", "nbd0", "sdb", "dm-thin")),
    ],
)
async def test_a_changed_queue_setting_is_reported_if_it_lasts(
    put, devices, device, name, changed, restored
):
    monitor, queue = QueueMonitor(CallsHere()), put(f"{device}/queue", **{name: changed})
    await monitor.check()
    assert not monitor.problem()
    await monitor.check()
    subprocess.run(["sh", "-c", monitor.problem().split("`")[1]], check=True)  # noqa: ASYNC221
    assert (queue / name).read_text() == f"{restored}\n"
    await monitor.check()
    assert not monitor.problem()


async def test_harmless_and_foreign_queue_settings_are_not_reported(put, devices):
    put("nbd0/queue", nr_requests=8)
    put("nbd2/queue", io_timeout=1000)
    put("sda/queue", write_cache="write through", io_timeout=1000)
    put("dm-extent/queue", write_cache="write through", fua=0)
    for name in ("dm-thin", "dm-crypt"):
        put(f"{name}/queue", discard_max_bytes=4096)
    for name in ("dm-foreign", "nbd9"):
        put(f"{name}/queue", iostats=0, nr_requests=128, write_cache="write through")
    assert not await lasting_problem()


async def test_a_record_does_not_apply_to_the_next_device_of_that_name(put, devices):
    put("sdb", diskseq=99)
    put("sdb/queue", io_timeout=30000)
    assert not await lasting_problem()


async def test_device_mapper_of_old_kernels_needs_no_iostats(put, devices, monkeypatch):
    monkeypatch.setattr(modules, "kernel_version", lambda: (6, 1))
    put("dm-extent/queue", iostats=0)
    assert not await lasting_problem()
