"""Copies a snapshot or an idle volume to a stream or an image, for `vastskyctl volume export`."""

import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import IO

import click

from vastskyd.cli.commands.volume.arguments import ask_snapshot, ask_volume, split_name
from vastskyd.cli.commands.volume.changes import ask_changes
from vastskyd.cli.connect import Client
from vastskyd.cli.job_wait import run_quietly, show_progress
from vastskyd.cli.new_file import new_file
from vastskyd.cli.notices import warn
from vastskyd.cli.output.text import confirm, say
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.labels import INCOMPLETE_IMPORT
from vastskyd.model.device_names import volume_device
from vastskyd.model.errors import BusyError, ConflictError, DeviceError, NotFoundError, VastskyError
from vastskyd.model.ondisk.disk_metadata import SLOT_MAGIC, SLOT_OFFSETS_BYTES
from vastskyd.stream import images
from vastskyd.stream.device_writer import open_device, open_exclusive
from vastskyd.stream.format import DATA_MAX_BYTES, StreamWriter
from vastskyd.stream.write_watch import WriteWatch, WrittenError


def export(
    client: Client, name: str, since: str, file: str, image_format: str
) -> tuple[views.VolumeCopy, int]:
    """Writes an image, or else a stream. Returns its source, and the disk's or stream's size."""
    if "@" not in name and _is_plain(view := ask_volume(client, name)):
        try:
            return _export_idle(view, file, image_format), view.size_bytes
        except WrittenError as error:
            warn(
                f"volume {view.name} needs a snapshot, because {error.message}. It keeps the thin"
                f" pool; to remove that, detach it and run `vastskyctl volume compact {view.name}`"
            )
    with _snapshot_of(client, name) as snapshot:
        copy = _describe(client, snapshot, since)
        with _snapshot_device(client, snapshot) as device, open_device(device, device) as fd:
            if image_format:
                _export_image(fd, copy, partial(_ranges, client, copy), file, image_format)
                return copy, copy.size_bytes
            with new_file(file) as output:
                return copy, _export_stream(client, copy, fd, output)


def _is_plain(view: views.VolumeView) -> bool:
    """Returns whether a snapshot would be allowed, and would give the volume a thin pool."""
    has_pool = view.thin or view.space_bytes or view.snapshots
    return not (has_pool or view.origin or INCOMPLETE_IMPORT in view.labels)


def _export_idle(view: views.VolumeView, file: str, format_: str) -> views.VolumeCopy:
    """Copies the volume's own device. Raises WrittenError if the image might be inconsistent."""
    if view.shared:  # the writes of other hosts bypass this device
        raise WrittenError("it is shared")
    device = volume_device(view.name)
    try:
        with open_device(device, device, os.O_RDONLY | os.O_EXCL):
            pass  # keeping the claim would prevent mounting the volume for hours
    except BusyError:
        raise WrittenError("it is in use") from None
    copy = views.VolumeCopy(
        volume=view.name, snapshot="", size_bytes=view.size_bytes, made_s=time.time(), content="",
        since="", since_content="", sector_bytes=view.sector_bytes, decrypted=bool(view.key_id),
    )  # fmt: skip
    with open_device(device, device) as fd:
        _export_image(fd, copy, lambda: [(0, copy.size_bytes)], file, format_, WriteWatch(fd).check)
    return copy


def _describe(client: Client, name: str, since: str) -> views.VolumeCopy:
    """Returns the stream's header. `since` is SNAPSHOT or VOLUME@SNAPSHOT."""
    volume, _ = split_name(name)
    if "@" in since:
        of, since = split_name(since)
        if of != volume:
            raise click.UsageError(f"{name} and {of}@{since} belong to different volumes")
    snapshot = ask_snapshot(client, name)
    base = ask_snapshot(client, f"{volume}@{since}") if since else None
    if base is not None and base.size_bytes > snapshot.size_bytes:
        raise ConflictError(
            f"{volume}@{since} is larger than {name}, and a volume cannot shrink",
            hint="omit --since for a full export",
        )
    view = ask_volume(client, volume)
    return views.VolumeCopy(
        volume=volume,
        snapshot=snapshot.name,
        size_bytes=snapshot.size_bytes,
        made_s=snapshot.made_s,
        content=snapshot.content,
        since=since,
        since_content="" if base is None else base.content,
        sector_bytes=view.sector_bytes,
        decrypted=bool(view.key_id),
    )


@contextmanager
def _snapshot_of(client: Client, name: str) -> Iterator[str]:
    """Yields the name if it is a snapshot's. A volume may be in use, and gets a temporary one."""
    if "@" in name:
        yield name
        return
    snapshot = f"export-{os.urandom(4).hex()}"
    try:
        run_quietly(client, requests.CreateSnapshot(volume=name, name=snapshot, alone=True))
        yield f"{name}@{snapshot}"
    finally:
        with suppress(NotFoundError):
            client.ask(requests.DeleteSnapshot(volume=name, snapshot=snapshot), requests.Done)


@contextmanager
def _snapshot_device(client: Client, name: str) -> Iterator[str]:
    """Yields the snapshot's device, attaching the snapshot temporarily if necessary."""
    volume, snapshot = split_name(name)
    if ask_snapshot(client, name).device:
        yield volume_device(name)
        return
    attached = False
    try:
        run_quietly(client, requests.AttachSnapshot(volume=volume, snapshot=snapshot))
        attached = True
        yield volume_device(name)
    finally:
        try:
            run_quietly(client, requests.DetachSnapshot(volume=volume, snapshot=snapshot))
        except VastskyError as error:
            if attached:
                say(f"vastskyctl: {name} is still attached: {error.message}", err=True)


def _ranges(client: Client, copy: views.VolumeCopy) -> list[tuple[int, int]]:
    found = ask_changes(client, copy.volume, copy.since, copy.snapshot).changes
    # If the volume was once larger, changed ranges can lie beyond the snapshot's end.
    return [
        (each.offset_bytes, min(each.offset_bytes + each.length_bytes, copy.size_bytes))
        for each in found
        if each.offset_bytes < copy.size_bytes
    ]


def check_output(file: str, format_: str, *, confirmed: bool) -> None:
    """Raises an error unless an image may be written to `file`."""
    path = Path(file)
    if file != "-" and not path.exists():
        return
    if file == "-" or not (path.is_file() or (path.is_block_device() and format_ == "raw")):
        raise click.UsageError("an image needs a file; a raw one can also go to a block device")
    if path.resolve() in map(Path.resolve, Path(volume_device("any")).parent.glob("*")):
        raise click.UsageError(f"{file} is a volume: import into it instead")
    confirm(f"{file} exists, and its contents will be lost. Continue?", yes=confirmed)


def _export_image(
    fd: int,
    copy: views.VolumeCopy,
    ranges: Callable[[], list[tuple[int, int]]],
    file: str,
    format_: str,
    check: Callable[[], None] = lambda: None,
) -> None:
    """`check` is called after each step, and so before the image is completed."""
    source, size_bytes = images.Image(fd, "raw"), copy.size_bytes
    with show_progress(f"export to {file}", size_bytes) as show_bar:

        def show(done_bytes: int) -> None:
            check()
            show_bar(done_bytes)

        if not Path(file).is_block_device():
            with new_file(file) as output:
                image = images.create(output.fileno(), format_, size_bytes, Path(file).name)
                images.copy(source, image, ranges(), show)
            return
        with open_exclusive(file, file) as target:
            if os.pread(target, len(SLOT_MAGIC), SLOT_OFFSETS_BYTES[0]) == SLOT_MAGIC:
                raise ConflictError(f"{file} is an enrolled disk", hint="use another device")
            if os.lseek(target, 0, os.SEEK_END) < size_bytes:
                raise ConflictError(f"{file} is too small", hint=f"it needs {size_bytes} bytes")
            images.write_device(source, size_bytes, target, show)


def _export_stream(client: Client, copy: views.VolumeCopy, fd: int, output: IO[bytes]) -> int:
    """Writes the stream and returns its length in bytes."""
    ranges = _ranges(client, copy)
    total_bytes = sum(end - begin for begin, end in ranges)
    writer = StreamWriter(output.write, copy)
    done_bytes = 0
    name = f"{copy.volume}@{copy.snapshot}"
    with show_progress(f"export {name}", total_bytes) as show:
        for begin, end in ranges:
            for offset in range(begin, end, DATA_MAX_BYTES):
                length = min(DATA_MAX_BYTES, end - offset)
                writer.add(offset, _read(fd, offset, length, volume_device(name)))
                done_bytes += length
                show(done_bytes)
    writer.end()
    output.flush()
    return writer.size_bytes


def _read(fd: int, offset: int, length: int, device: str) -> bytes:
    """Reads exactly `length` bytes, and drops them from the page cache."""
    try:
        content = os.pread(fd, length, offset)
        os.posix_fadvise(fd, offset, length, os.POSIX_FADV_DONTNEED)
    except OSError as error:
        raise DeviceError(f"cannot read {device} at byte {offset}: {error.strerror}") from None
    if len(content) < length:
        raise DeviceError(f"unexpected end of {device} at byte {offset + len(content)}")
    return content
