"""Kernel settings that another program has changed are restored or reported."""

from types import SimpleNamespace

import pytest

from tests.kernel.calls_here import CallsHere
from vastskyd.kernel import sysfs
from vastskyd.kernel.devicemapper import thin_pools
from vastskyd.kernel.md import windows
from vastskyd.kernel.md.arrays import LinuxMd
from vastskyd.model.device_names import LegName, PoolName, VolumeDeviceName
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


@pytest.mark.parametrize(
    ("device", "name", "limit"),
    [
        ("nbd0", "nr_requests", 32),
        ("nbd0", "max_sectors_kb", 512),
        ("dm-2", "discard_max_bytes", 0),
    ],
)
async def test_a_raised_queue_limit_is_reported_if_it_lasts(put, device, name, limit):
    put("dm-1/dm", uuid=LegName(ID, 0, ID[:16], 1).dm_uuid())
    put("dm-1/slaves/nbd0")
    for volume, below in (("dm-2", "md1"), ("dm-3", "dm-9")):
        put(f"{volume}/dm", uuid=VolumeDeviceName(ID, 1).dm_uuid())
        put(f"{volume}/slaves/{below}")
    for thin_or_foreign in ("dm-3", "nbd1"):
        put(f"{thin_or_foreign}/queue", **{name: 4096})
    monitor = QueueMonitor(CallsHere())
    for value, is_reported in ((4096, False), (4096, True), (limit, False)):
        queue = put(f"{device}/queue", **{name: value})
        await monitor.check()
        assert bool(monitor.problem()) == is_reported
        assert (f"`echo {limit} >{queue / name}`" in monitor.problem()) == is_reported
