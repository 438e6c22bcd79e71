"""Checks which processes count as users of a device."""

import os
from types import SimpleNamespace

import pytest

from tests.kernel.calls_here import CallsHere
from vastskyd.kernel import device_users
from vastskyd.kernel.devicemapper import ioctl
from vastskyd.kernel.devicemapper.device_mapper import LinuxDeviceMapper

UDEV = ("opened by (udev-worker) (pid 7)", "opened by systemd-udevd (pid 8)")


async def test_brief_udev_probe_is_not_a_user(monkeypatch: pytest.MonkeyPatch) -> None:
    """udev opens a device after each writer has closed it, which is often just before a detach."""
    found: tuple[str, ...] = UDEV
    monkeypatch.setattr(ioctl, "call", lambda command, name: SimpleNamespace(minor=5))
    monkeypatch.setattr(device_users, "of_device", lambda name: found)
    dm = LinuxDeviceMapper(CallsHere())
    assert await dm.holders("vastsky-data") == ()
    found = (UDEV[0], "opened by fio (pid 812)", UDEV[1])
    assert await dm.holders("vastsky-data") == ("opened by fio (pid 812)",)


@pytest.mark.parametrize(
    ("attribute", "value", "expected"),
    [
        ("dm/uuid", "VASTSKY-1", {"VASTSKY-1"}),
        ("slaves/dm-1/dm/uuid", "VASTSKY-1", {"VASTSKY-1"}),
        ("slaves/dm-1/dm/uuid", "LVM-1", set()),
        ("loop/backing_file", "/file", {""}),
    ],
)
def test_swap_is_traced_to_a_volume(monkeypatch, tmp_path, attribute, value, expected):
    monkeypatch.setattr(device_users, "_PROC", tmp_path)
    monkeypatch.setattr(device_users, "_BY_NUMBER", tmp_path)
    assert not device_users.below_swap()
    (tmp_path / "swaps").write_text("Filename Type\n/swap file\n")
    number = tmp_path.stat().st_dev
    for name in ("1/root/swap", f"{os.major(number)}:{os.minor(number)}/{attribute}"):
        assert device_users.below_swap() == {""}, "the device is unknown"
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text(value)
    assert device_users.below_swap() == expected
