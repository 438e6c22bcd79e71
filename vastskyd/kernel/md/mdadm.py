"""Prepares mdadm's configuration and the names of arrays, so that all its versions accept them."""

import contextlib
import itertools
import threading
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

from vastskyd.kernel import sysfs
from vastskyd.kernel.md import attributes, windows
from vastskyd.model.errors import DeviceError

# Keeps the host's ARRAY lines and AUTO policy from applying, and controls the bad block log, for
# which there is no command line option (mdadm.conf(5), CREATE).
CONFIG = Path("/run/vastsky/mdadm.conf")

# mdadm 4.3 accepts /dev/mdN up to 127, and 4.4 up to 1024, in all its modes (util.c,
# is_devname_numbered). Both accept /dev/md/N for any N (mdopen.c, create_mddev), but then wait for
# that link, which udev does not create for our arrays.
NAMES = Path("/dev/md")
MAP = Path("/run/mdadm/map")
_commands = itertools.count()

# Our arrays are numbered from here. Users begin at 0, mdadm at 127, and the kernel, for named
# arrays, at 512; an older vastskyd counted down from 511.
_FROM = 1024
# mdadm's map file keeps the number of a stopped array until mdadm reuses it, and mdadm refuses to
# assemble that array while another has the number (Assemble.c). Arrays that are started without
# mdadm therefore get other numbers.
PLAIN_OFFSET = 1 << 15
PARITY_OFFSET = 1 << 16
FILTER_OFFSET = 1 << 17
ADAPTER_OFFSET = 500_000  # 56-vastsky.rules knows these arrays by their first digit
_END = 1 << 20  # MINORBITS in include/linux/kdev_t.h
_BEFORE = range(128, 512)
# Held in the call worker while the array of an alignment filter is incomplete.
STARTING_FILTER = threading.Lock()
# The kernel names of the raid1 arrays that threads of the call worker are starting.
_reserved: set[str] = set()
_reserving = threading.Lock()
# A start can outlast its timeout, and stops its array if it fails. Actions that the head has
# planned for that array meanwhile must not reach another one.
_of_failed_starts = deque[str](maxlen=1024)


def config(*, with_log: bool = False) -> str:
    """Returns the option that names vastskyd's configuration. Writes the file unless it is there,
    since /run is lost at a restart."""
    file = CONFIG.with_stem("mdadm-bbl") if with_log else CONFIG
    text = f"CREATE bbl={'yes' if with_log else 'no'}\n"
    with contextlib.suppress(FileNotFoundError):
        if file.read_text() == text:
            return f"--config={file}"
    file.parent.mkdir(exist_ok=True)
    file.write_text(text)
    return f"--config={file}"


def uuid(digits: str) -> str:
    """Returns 32 hex digits in mdadm's notation: four groups of eight."""
    return ":".join(digits[at : at + 8] for at in range(0, 32, 8))


def free_number(offset: int = 0, avoided: Iterable[str] = ()) -> int:
    taken = {*sysfs.names(sysfs.BLOCK), *avoided}
    for number in range(_FROM + offset, _END):
        # The unit of a stopped array would act on its successor.
        if f"md{number}" not in taken and not windows.is_moving(f"md{number}"):
            return number
    raise DeviceError("no md device number is free")


@contextmanager
def reserved(offset: int) -> Iterator[str]:
    """Provides a free kernel name, which no other thread gets even if its array is stopped.

    It avoids the names in the map file, because mdadm lists all running arrays there whenever it
    rebuilds that file (mapfile.c, RebuildMap).
    """
    with _reserving:
        mapped = (line.partition(" ")[0] for line in (sysfs.attribute(MAP) or "").splitlines())
        name = f"md{free_number(offset, (*_reserved, *_of_failed_starts, *mapped))}"
        _reserved.add(name)
    try:
        yield name
    except BaseException:
        with _reserving:
            _of_failed_starts.append(name)
        raise
    finally:
        with _reserving:
            _reserved.remove(name)


def named(number: int) -> AbstractContextManager[str]:
    """Provides a temporary link under which mdadm creates the array."""
    return _link(str(number), f"md{number}")


def name_of(device: str) -> AbstractContextManager[str]:
    """Provides a temporary link under which mdadm accepts an existing array, for one command."""
    array = sysfs.kernel_name(device)
    return _link(f"{array}-{next(_commands)}", array)


@contextmanager
def _link(text: str, array: str) -> Iterator[str]:
    name = NAMES / text
    if not NAMES.exists():
        NAMES.mkdir(exist_ok=True)
        NAMES.chmod(0o755)  # a shared directory, regardless of vastskyd's umask
    name.unlink(missing_ok=True)  # left by a vastskyd that was killed
    name.symlink_to(f"../{array}")
    try:
        yield str(name)
    finally:
        name.unlink(missing_ok=True)


def unmade() -> tuple[str, ...]:
    """Returns arrays without a leg, among the numbers that only vastskyd uses."""
    with STARTING_FILTER, _reserving:
        return tuple(
            name
            for name in sysfs.names(sysfs.BLOCK)
            if (_number(name) >= _FROM or _number(name) in _BEFORE)
            and name not in _reserved
            and _is_unmade(name)
        )


def _is_unmade(name: str) -> bool:
    md = attributes.directory(name)
    state = sysfs.attribute(md / "array_state")
    if state == "clear" and is_adapter(name):
        return True  # or it has just been stopped, which does no harm
    if state == "clear" and _number(name) >= _FROM + PLAIN_OFFSET:
        # A stopped array is also clear until it disappears, but has no version (drivers/md/md.c,
        # md_clean).
        return sysfs.attribute(md / "metadata_version") == "1.2"
    return state == "inactive" and not attributes.members_of(name)


def is_filter(name: str) -> bool:
    """Returns whether a kernel name is that of an alignment filter's array."""
    return FILTER_OFFSET <= _number(name) - _FROM < ADAPTER_OFFSET


def is_adapter(name: str) -> bool:
    """Returns whether a kernel name is that of an adapter's array."""
    return _number(name) >= _FROM + ADAPTER_OFFSET


def _number(name: str) -> int:
    """Returns the number of an array, or -1 for another kernel name."""
    digits = name.removeprefix("md")
    return int(digits) if digits != name and digits.isdigit() else -1
