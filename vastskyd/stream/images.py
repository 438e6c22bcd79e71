"""Checks and copies disk images with qemu-img.

An image is untrusted, and can name other files, which qemu-img would open. Its header is therefore
checked here first. qemu-img receives only file descriptors, and never probes a format.
"""

import json
import os
import re
import stat
import struct
import subprocess
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from vastskyd.model.cluster.pools import POOL_BLOCK_BYTES
from vastskyd.model.errors import FailedError, InvalidError
from vastskyd.model.units import GIB, MIB
from vastskyd.stream.device_writer import VolumeWriter
from vastskyd.stream.format import Part
from vastskyd.stream.truncation import is_truncated

Show = Callable[[int], None]

MAGICS = {b"QFI\xfb": "qcow2", b"KDMV": "vmdk", b"# Di": "vmdk", b"COWD": "vmdk"}
MEMORY_MAX_BYTES = 2 * GIB  # checking a full qcow2 image of 16 TiB takes a quarter of this
TIME_MAX_S = 300  # for each run, plus a second for each MiB
STEP_MIN_BYTES = 128 * MIB
# Concurrent direct writes of whole pool blocks.
_DIRECT = ("-t", "none", "-W", "-S", str(POOL_BLOCK_BYTES))
_QCOW2 = struct.Struct(">4xIQ16xI36xQ")  # version, backing file, encryption, incompatible features
_VMDK = struct.Struct("<4s8xQ8xQ")  # magic, capacity, the descriptor's sector
_VMDK_DESCRIPTOR = slice(512, 21 * 512)
# error_report in QEMU's util/error-report.c. Old releases omit the program's name.
_ERROR = re.compile(r"^qemu-img: (?!warning: |info: )|Failed to flush", re.MULTILINE)


class Image(NamedTuple):
    fd: int
    format: str

    def name(self, **window: int) -> str:
        """Returns qemu-img's name for the image, or for the range at `offset` with `size`."""
        driver = "host_device" if stat.S_ISBLK(os.fstat(self.fd).st_mode) else "file"
        file = {"driver": driver, "filename": f"/proc/self/fd/{self.fd}"}
        options: dict[str, object] = {"driver": self.format, "file": file}
        options |= {} if self.format == "raw" else {"backing": None}
        options = {"driver": "raw", "file": options, **window} if window else options
        return f"json:{json.dumps(options)}"


def obstacle(format_: str, header: bytes) -> str:
    """Returns why an image with this beginning is not self-contained, or an empty string."""
    if MAGICS.get(header[:4]) != format_:
        return f"is not a {format_} image"
    if format_ == "qcow2":
        version, backing, encryption, features = _QCOW2.unpack_from(header)
        if version > 2 and features & 4:
            return "has an external data file"
        return "has a backing file" if backing else "is encrypted" if encryption else ""
    # Without a capacity, even the embedded descriptor of a sparse file selects the extents.
    magic, capacity, sector = _VMDK.unpack_from(header)
    text = header[_VMDK_DESCRIPTOR]
    extents = re.findall(rb"^\s*(?:RW|RDONLY|NOACCESS)\s+\d+\s+(\w+)", text, re.MULTILINE)
    if magic != b"KDMV" or not capacity or sector != 1 or extents != [b"SPARSE"]:
        return "is not a VMDK image in one file (import a -flat.vmdk file with --format raw)"
    signs = {b"parentFileNameHint": "has a backing file", b"encryption.": "is encrypted"}
    return next((why for sign, why in signs.items() if sign in text), "")


def checked_size(image: Image, name: str) -> int:
    """Returns the size of the image's disk. Raises an error unless the image can be imported."""
    if image.format != "raw":
        if why := obstacle(image.format, os.pread(image.fd, MIB, 0).ljust(MIB, b"\0")):
            hint = "if you trust it, convert it first: `qemu-img convert -O qcow2 FILE NEW`"
            raise InvalidError(f"{name} {why}", hint=hint)
        # A truncated image would read as zeros. Status 3 means leaked clusters, which are harmless.
        _run(["check", image.name()], [image], os.lseek(image.fd, 0, os.SEEK_END), allowed=3)
        if is_truncated(image.fd, image.format):
            raise FailedError(f"{name} is truncated", hint="copy or download it again")
    return int(json.loads(_run(["info", "--output=json", image.name()], [image]))["virtual-size"])


def create(fd: int, format_: str, size_bytes: int, name: str) -> Image:
    """Formats an empty image. A VMDK image records its file's `name`, so a link provides that."""
    with TemporaryDirectory() as directory:
        (link := Path(directory, name)).symlink_to(f"/proc/self/fd/{fd}")
        _run(["create", "-f", format_, str(link), str(size_bytes)], [image := Image(fd, format_)])
    return image


def copy(
    source: Image, target: Image, ranges: list[tuple[int, int]], show: Show, *options: str
) -> None:
    """Copies the ascending ranges to a target that reads as zeros, and skips zero blocks. `show`
    receives the current offset. Copying in steps bounds the time of each run."""
    first, last = (ranges[0][0], ranges[-1][1]) if ranges else (0, 0)
    step = max(STEP_MIN_BYTES, last // GIB * MIB)  # about 1024 steps at most
    for at in sorted({at for low, end in ranges for at in range(low - low % step, end, step)}):
        begin, end = max(first, at), min(last, at + step)
        names = [each.name(offset=begin, size=end - begin) for each in (source, target)]
        _run(["convert", "-n", "--target-is-zero", *options, *names], [source, target], end - begin)
        show(end)


def read_start(source: Image, length: int) -> bytes:
    """Returns the first bytes of the image's disk."""
    with open(os.memfd_create("first"), "r+b") as first:
        first.truncate(length)
        copy(source, Image(first.fileno(), "raw"), [(0, length)], lambda _: None)
        return first.read()


def write_device(source: Image, size_bytes: int, fd: int, show: Show, blank: bool = False) -> None:
    """Zeroes a device unless it is `blank`, and copies the image to it, the first MiB last."""
    with VolumeWriter(fd, discard=True, show=show) as writer:
        if not blank:
            writer.write(Part(0, os.lseek(fd, 0, os.SEEK_END), b""))
            writer.sync()  # or the zeros could overwrite what qemu-img writes
        length = min(MIB, size_bytes)
        writer.write(Part(0, length, read_start(source, length)))
        options = _DIRECT if stat.S_ISBLK(os.fstat(fd).st_mode) else ()
        copy(source, Image(fd, "raw"), [(MIB, size_bytes)] * (size_bytes > MIB), show, *options)
        writer.end()


def _run(arguments: list[str], images: list[Image], work_bytes: int = 0, allowed: int = 0) -> str:
    """Runs qemu-img with limits, and returns its output. It is killed if this process dies."""
    limit_s = TIME_MAX_S + work_bytes // MIB
    command = ["setpriv", "--pdeathsig=KILL", "prlimit", f"--data={MEMORY_MAX_BYTES}", "qemu-img"]
    hint = "`qemu-img check FILE` examines an image; qemu-img and util-linux must be installed"
    try:
        done = subprocess.run(
            [*command, *arguments], pass_fds=[each.fd for each in images], timeout=limit_s,
            stdin=subprocess.DEVNULL, capture_output=True, text=True, errors="replace", check=False,
        )  # fmt: skip
    except subprocess.TimeoutExpired:
        raise FailedError(f"qemu-img {arguments[0]} took more than {limit_s} s") from None
    except OSError as error:
        raise FailedError(f"cannot run {command[0]}: {error.strerror}", hint=hint) from None
    # A failure to write a qcow2 image's metadata on closing does not change the exit status.
    writes = arguments[0] in ("create", "convert")
    if done.returncode not in (0, allowed) or (writes and _ERROR.search(done.stderr)):
        why = re.sub(r"'json:.*}': |qemu-img: ", "", done.stderr.strip().partition("\n")[0])
        raise FailedError(f"qemu-img {arguments[0]} failed: {why or done.returncode}", hint=hint)
    return done.stdout
