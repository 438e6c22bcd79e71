"""Copies a snapshot to a stream, for `vastskyctl volume export`."""

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import IO, TYPE_CHECKING

import click

from vastskyd.cli.commands.volume.arguments import ask_snapshot, ask_volume, split_name
from vastskyd.cli.commands.volume.changes import ask_changes
from vastskyd.cli.job_wait import run_quietly
from vastskyd.cli.output.text import say
from vastskyd.model.api import requests, views
from vastskyd.model.device_names import volume_device
from vastskyd.model.errors import ConflictError, DeniedError, DeviceError, VastskyError
from vastskyd.stream.format import DATA_MAX_BYTES, StreamWriter

if TYPE_CHECKING:
    from vastskyd.cli.client import Client


def describe(client: "Client", name: str, since: str) -> views.VolumeCopy:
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
def snapshot_device(client: "Client", name: str) -> Iterator[str]:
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


def export_stream(client: "Client", copy: views.VolumeCopy, device: str, output: IO[bytes]) -> int:
    """Writes the stream and returns its length in bytes."""
    found = ask_changes(client, copy.volume, copy.since, copy.snapshot).changes
    # If the volume was once larger, changed ranges can lie beyond the snapshot's end.
    ranges = [
        (each.offset_bytes, min(each.offset_bytes + each.length_bytes, copy.size_bytes))
        for each in found
        if each.offset_bytes < copy.size_bytes
    ]
    total_bytes = sum(end - begin for begin, end in ranges)
    writer = StreamWriter(output.write, copy)
    done_bytes = 0
    text = f"export {copy.volume}@{copy.snapshot}"
    with _opened(device) as fd, show_progress(text, total_bytes) as show:
        for begin, end in ranges:
            for offset in range(begin, end, DATA_MAX_BYTES):
                length = min(DATA_MAX_BYTES, end - offset)
                writer.add(offset, _read(fd, offset, length, device))
                done_bytes += length
                show(done_bytes)
    writer.end()
    output.flush()
    return writer.size_bytes


def show_progress(text: str, total_bytes: int) -> AbstractContextManager[Callable[[int], None]]:
    """Returns a context that yields a progress callback. The bar appears only on a terminal."""
    if not sys.stderr.isatty():
        return nullcontext(lambda done_bytes: None)
    from vastskyd.cli.output.progress_bar import progress  # noqa: PLC0415 - rich is slow to load

    return progress(text, total_bytes)


@contextmanager
def _opened(device: str) -> Iterator[int]:
    try:
        fd = os.open(device, os.O_RDONLY | os.O_CLOEXEC)
    except PermissionError:
        raise DeniedError("reading a volume requires root") from None
    except OSError as error:
        raise DeviceError(f"cannot open {device}: {error.strerror}") from None
    try:
        yield fd
    finally:
        os.close(fd)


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
