"""Tests which NBD device is connected, and how much it sends at a time."""

import errno
import os
import struct
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from vastskyd.kernel import flushes, sysfs
from vastskyd.model.errors import DeviceError
from vastskyd.transports.nbd import netlink, queue_limits
from vastskyd.transports.nbd.netlink import Attribute


class Driver:
    """Creates the device that was asked for, like the kernel."""

    def __init__(self, block: Path) -> None:
        self._block = block
        self.refuses: dict[int, int] = {}
        self.flags = 0

    def exchange(self, _family: int, _command: int, content: bytes) -> dict[int, bytes]:
        attributes = netlink.attributes(content)
        (self.flags,) = struct.unpack("=Q", attributes[Attribute.SERVER_FLAGS])
        (index,) = struct.unpack("=I", attributes[Attribute.INDEX])
        if index in self.refuses:
            raise OSError(self.refuses[index], "said the driver")
        queue = self._block / f"nbd{index}" / "queue"
        queue.mkdir(parents=True)
        for limit in ("nr_requests", "max_sectors_kb"):
            (queue / limit).touch()
        return {}


@pytest.fixture
def driver(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Driver:
    made = Driver(tmp_path)
    monkeypatch.setattr(sysfs, "BLOCK", tmp_path)
    monkeypatch.setattr(netlink, "exchange", made.exchange)
    return made


def connect(offered: int = 0x15) -> int:
    connection = netlink.Connection(7, 1 << 20, 512, offered, 3, 1, "x")
    return netlink.connect(netlink.Family(30, {}), connection)


@pytest.mark.parametrize("offered", [*(1 << bit for bit in range(16)), 0xFFFF, 0xD6D])
def test_the_kernel_never_asks_for_gigabytes_of_zeros(driver: Driver, offered: int) -> None:
    """A later kernel must not use an offer either that today's does not know."""
    connect(offered)
    assert driver.flags == offered & 0x13F


def test_existing_devices_are_never_used(driver: Driver, tmp_path: Path) -> None:
    for name in ("nbd0", "nbd2", "sda"):
        (tmp_path / name).mkdir()
    assert [connect(), connect()] == [1, 3]


def test_concurrent_connections_all_get_a_device(
    driver: Driver, monkeypatch: pytest.MonkeyPatch
) -> None:
    def slowly(family: int, command: int, content: bytes) -> dict[int, bytes]:
        time.sleep(0.1 if not driver.flags else 0)  # the others start before a device exists
        return driver.exchange(family, command, content)

    monkeypatch.setattr(netlink, "exchange", slowly)
    with ThreadPoolExecutor(100) as threads:
        assert sorted(threads.map(connect, [0x15] * 100)) == list(range(100))


def test_an_index_that_is_taken_meanwhile_is_skipped(driver: Driver) -> None:
    driver.refuses = {0: errno.EBUSY, 1: errno.EEXIST, 2: errno.EINVAL}
    assert connect() == 3
    driver.refuses = dict.fromkeys(range(100), errno.EINVAL)
    with pytest.raises(DeviceError, match="said the driver"):
        connect()


@pytest.mark.parametrize(
    ("release", "mode"),
    [("5.14.0-570.el9", "back"), ("6.8.12-pve", "back"), ("6.11.0", "through"), ("7.0", "through")],
)
def test_flushes_are_omitted_only_if_no_leg_inherits_that(
    driver, tmp_path, monkeypatch, release, mode
):
    uname = os.uname_result(("Linux", "h1", release, "", ""))
    monkeypatch.setattr(os, "uname", lambda: uname)
    setting = tmp_path / f"nbd{connect()}/queue/write_cache"
    setting.write_text("write back")
    flushes.omit("nbd0")
    assert setting.read_text() == f"write {mode}"


def test_in_flight_requests_are_bounded(driver: Driver, tmp_path: Path) -> None:
    """A disk that writes 6 MB/s, or 11 times a second, answers all of it within 3 s."""
    connect()
    queue = tmp_path / "nbd0" / "queue"
    requests = int((queue / "nr_requests").read_text())
    request_kib = int((queue / "max_sectors_kb").read_text())
    assert (requests, request_kib) == (queue_limits.REQUESTS, queue_limits.REQUEST_KIB)
    assert requests * request_kib * 1024 <= 3 * 6_000_000
    assert requests <= 3 * 11


def test_server_that_holds_requests_gets_only_as_many_as_it_reads(driver, tmp_path):
    """Further writes would close its receive window, and TCP_USER_TIMEOUT the connection."""
    connection = netlink.Connection(7, 1 << 20, 512, 0x15, 0, 1, "x")
    netlink.connect(netlink.Family(30, {}), connection)
    assert int((tmp_path / "nbd0/queue/nr_requests").read_text()) == 16
