"""Records the queue settings of connections, so that changes by other programs can be found.

They vary with the connection and with the release that opened it, and outlast vastskyd.
"""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from vastskyd.kernel import sysfs

# DEVICE.ATTRIBUTE holds the device's sequence number and the value. The kernel reuses device names,
# which bounds the number of files.
_RECORDS = Path("/run/vastsky/queue-settings")


def write(device: str, attribute: str, value: int | str) -> None:
    """Sets and records an attribute. `device` is a kernel name."""
    sysfs.write_attribute(sysfs.BLOCK / device / "queue" / attribute, str(value))
    record(device, attribute, value)


def record(device: str, attribute: str, value: int | str) -> None:
    if sequence := sysfs.sequence(sysfs.BLOCK / device):
        with suppress(OSError):  # a full /run must not prevent the connection
            _RECORDS.mkdir(exist_ok=True)
            (_RECORDS / f"{device}.{attribute}").write_text(f"{sequence} {value}")


def recorded() -> Iterator[tuple[str, str, str]]:
    """Yields the device, attribute and value of each record whose device still exists."""
    for name in sysfs.names(_RECORDS):
        device, _, attribute = name.partition(".")
        sequence, _, value = (sysfs.attribute(_RECORDS / name) or "").partition(" ")
        if value and sequence == sysfs.sequence(sysfs.BLOCK / device):
            yield device, attribute, value
