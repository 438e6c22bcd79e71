"""Tests which NBD device is connected, and how much it sends at a time."""

import errno
import struct
from pathlib import Path

import pytest

from vastskyd.kernel import sysfs
from vastskyd.transports.nbd import netlink, queue_limits
from vastskyd.transports.nbd.netlink import Attribute

GIGABYTES = 4 << 30


class Driver:
    """Chooses devices like the kernel: the index that was asked for, or the first unused one."""

    def __init__(self, block: Path) -> None:
        self._block = block
        self.refuses: dict[int, int] = {}
        self.asked: list[int | None] = []
        self.flags = 0

    def device(self, index: int, *, zeroes: int, connected: bool = False) -> None:
        queue = self._block / f"nbd{index}" / "queue"
        queue.mkdir(parents=True)
        (queue / "write_zeroes_max_bytes").write_text(f"{zeroes}\n")
        for limit in ("nr_requests", "max_sectors_kb"):
            (queue / limit).touch()
        if connected:
            (self._block / f"nbd{index}" / "pid").write_text("1\n")

    def exchange(self, _family: int, _command: int, content: bytes) -> dict[int, bytes]:
        attributes = netlink.attributes(content)
        (self.flags,) = struct.unpack("=Q", attributes[Attribute.SERVER_FLAGS])
        wanted = attributes.get(Attribute.INDEX)
        index = None if wanted is None else struct.unpack("=I", wanted)[0]
        self.asked.append(index)
        if index in self.refuses:
            raise OSError(self.refuses[index], "said the driver")
        return {Attribute.INDEX: struct.pack("=I", index or 0)}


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


def test_driver_chooses_among_pristine_devices(driver: Driver, tmp_path: Path) -> None:
    driver.device(0, zeroes=0)
    driver.device(1, zeroes=GIGABYTES, connected=True)
    (tmp_path / "sda").mkdir()
    assert connect() == 0
    assert driver.asked == [None]


def test_a_device_that_would_still_zero_gigabytes_is_passed_over(driver: Driver) -> None:
    driver.device(0, zeroes=GIGABYTES)
    driver.device(10, zeroes=0)
    driver.device(2, zeroes=0, connected=True)
    assert connect() == 10


def test_a_device_that_another_connection_gets_meanwhile_is_passed_over(driver: Driver) -> None:
    driver.device(0, zeroes=GIGABYTES)
    driver.device(1, zeroes=0)
    driver.refuses = {1: errno.EBUSY, 2: errno.EEXIST}
    assert connect() == 3
    assert driver.asked == [1, 2, 3]
    driver.refuses = {1: errno.EINVAL}
    with pytest.raises(OSError, match="driver"):
        connect()


def test_in_flight_requests_are_bounded(driver: Driver, tmp_path: Path) -> None:
    """A disk that writes 6 MB/s, or 11 times a second, answers all of it within 3 s."""
    driver.device(0, zeroes=0)
    connect()
    queue = tmp_path / "nbd0" / "queue"
    requests = int((queue / "nr_requests").read_text())
    request_kib = int((queue / "max_sectors_kb").read_text())
    assert (requests, request_kib) == (queue_limits.REQUESTS, queue_limits.REQUEST_KIB)
    assert requests * request_kib * 1024 <= 3 * 6_000_000
    assert requests <= 3 * 11


@pytest.mark.parametrize("timeout_s", [0, 6, 48])
def test_server_that_holds_requests_gets_only_as_many_as_it_reads(driver, tmp_path, timeout_s):
    """Further writes would close its receive window, and TCP_USER_TIMEOUT the connection."""
    driver.device(0, zeroes=0)
    connection = netlink.Connection(7, 1 << 20, 512, 0x15, timeout_s, 1, "x")
    netlink.connect(netlink.Family(30, {}), connection)
    assert int((tmp_path / "nbd0/queue/nr_requests").read_text()) == 16
