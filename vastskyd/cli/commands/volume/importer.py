"""Writes a stream or an image to a volume, for `vastskyctl volume import`."""

import fcntl
import os
import stat
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO

import click
from msgspec.structs import replace

from vastskyd.cli.commands.volume.arguments import attach_advice, this_head
from vastskyd.cli.commands.volume.changes import ask_changes, volume_here
from vastskyd.cli.connect import Client, partly_done
from vastskyd.cli.job_wait import check_request, run_quietly, show_progress
from vastskyd.cli.notices import warn
from vastskyd.cli.output.text import confirm, say
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.labels import INCOMPLETE_IMPORT
from vastskyd.model.cluster.volume_settings import protection_error
from vastskyd.model.device_names import volume_device
from vastskyd.model.errors import (
    BusyError,
    ConflictError,
    ExistsError,
    InvalidError,
    NotFoundError,
    VastskyError,
)
from vastskyd.model.units import MIB, SECTOR_BYTES
from vastskyd.stream import contents, images
from vastskyd.stream.device_writer import VolumeWriter, open_device, open_exclusive
from vastskyd.stream.format import StreamReader, is_zeros

_BLKSSZGET = 0x1268


def source(name: str) -> IO[bytes]:
    try:
        return click.open_file(name, "rb")
    except OSError as error:
        raise click.UsageError(f"cannot read {name}: {error.strerror}") from None


def format_of(file: str, given: str | None) -> str:
    """A guest can write any header to its disk, so a device's contents never select its format."""
    if file == "-" or not (Path(file).is_file() or Path(file).is_block_device()):
        if given not in (None, "stream"):
            raise click.UsageError("an image must be an existing file or a block device")
        return "stream"
    if given or Path(file).is_block_device():
        return given or "raw"
    with source(file) as content:
        found = images.MAGICS.get(content.read(4), "stream")
    if found != "stream" and file.lower().endswith(".raw"):
        raise click.UsageError(f"{file} begins like a {found} image: specify --format")
    return found


def import_image(
    client: Client,
    file: str,
    format_: str,
    new: requests.CreateVolume,
    *,
    confirmed: bool,
    force: bool,
) -> None:
    """Writes an image to the volume `new`, which is created with the image's size if necessary."""
    with open_device(file, file, os.O_RDONLY | os.O_EXCL) as fd:
        image, before = images.Image(fd, format_), os.fstat(fd)
        size_bytes = images.checked_size(image, file)
        if not size_bytes:
            raise click.UsageError(f"{file} is empty")
        header = images.read_start(image, min(size_bytes, contents.HEADER_BYTES))
        if doubt := contents.doubt(header.ljust(contents.HEADER_BYTES, b"\0"), size_bytes):
            what = file if format_ == "raw" else f"the data in {file}"
            if not force:
                raise InvalidError(f"{what} {doubt}", hint="to import it as it is, add --force")
            warn(f"{what} {doubt}", important=True)
        sector_bytes = contents.gpt_sector_bytes(header) or SECTOR_BYTES
        if format_ == "raw" and stat.S_ISBLK(before.st_mode):
            sector_bytes = int.from_bytes(fcntl.ioctl(fd, _BLKSSZGET, bytes(4)), sys.byteorder)
        view, is_new = _target(client, new, size_bytes)
        _check_target(view, file, size_bytes, sector_bytes)
        with open_exclusive(volume_device(view.name), f"volume {view.name}") as target:
            if not (confirmed or is_new):
                _confirm(target, view)
            unused = is_new or (view.thin and not ask_changes(client, view.id, "", "").changes)
            with _writing(client, view, file) as show:
                images.write_device(image, size_bytes, target, show, unused and not view.key_id)
                if stat.S_ISREG(before.st_mode) and os.fstat(fd).st_ctime_ns != before.st_ctime_ns:
                    raise BusyError(f"{file} was changed during the import")


def _target(
    client: Client, new: requests.CreateVolume, size_bytes: int
) -> tuple[views.VolumeView, bool]:
    """Returns the volume, and whether it had to be created."""
    with suppress(NotFoundError):
        return volume_here(client, new.name), False
    attach = requests.AttachVolume(volume=new.name, head=this_head(client))
    size_bytes = size_bytes if new.for_guest else max(size_bytes, 8 * MIB)
    run_quietly(client, replace(new, size_bytes=size_bytes, labels=(INCOMPLETE_IMPORT,)))
    with partly_done(f"{attach_advice(attach)}; then repeat the import"):
        run_quietly(client, attach)
    return volume_here(client, new.name), True


def import_stream(
    client: Client, content: IO[bytes], name: str, create_snapshot: bool, *, confirmed: bool
) -> views.VolumeCopy:
    """Writes the stream to the volume, optionally snapshots the result, and returns the header."""
    reader = StreamReader(content)
    copy, view = reader.copy, volume_here(client, name)
    snapshot = requests.CreateSnapshot(volume=view.id, name=copy.snapshot, content=copy.content)
    origin = f"{copy.volume}@{copy.snapshot}"
    _check_target(view, origin, copy.size_bytes, copy.sector_bytes)
    if create_snapshot:
        _check_snapshot(client, view, snapshot)
    if copy.decrypted and not view.key_id:
        warn(f"{copy.volume} is encrypted, and {view.name} is not", important=True)
    with open_exclusive(volume_device(view.name), f"volume {view.name}") as fd:
        if copy.since:
            _check_base(client, view, copy)
        elif not confirmed:
            _confirm(fd, view)
        with _writing(client, view, origin) as show:
            writer = VolumeWriter(
                fd, incremental=bool(copy.since), discard=view.thin or bool(view.snapshots),
                show=show, unwritten_gaps=copy.decrypted and bool(view.key_id),
            )  # fmt: skip
            with writer:
                for part in reader.parts():
                    writer.write(part)
                writer.end()
        try:
            if create_snapshot:
                run_quietly(client, snapshot)
        except VastskyError:
            say(f"the import into volume {view.name} succeeded, but its snapshot failed", err=True)
            raise
    return copy


def _check_target(view: views.VolumeView, origin: str, size_bytes: int, sector_bytes: int) -> None:
    """Raises an error if the volume is protected, used or too small. Warns of its sector size."""
    if view.protected and INCOMPLETE_IMPORT not in view.labels:  # a policy protects new volumes
        raise protection_error(view.name)
    if others := ", ".join(user.node for user in view.users if user.node != view.head):
        hint = f"detach it there: `vastskyctl volume detach {view.name} --from NODE`"
        raise BusyError(f"volume {view.name} is also attached on {others}", hint=hint)
    if view.service is not None and view.service.mount_point:
        raise BusyError(
            f"volume {view.name} is served at {view.service.mount_point}",
            hint=f"import into another volume, or run `vastskyctl volume serve {view.name} --stop`",
        )
    if view.size_bytes < size_bytes:
        size = f"{-(-size_bytes // MIB)}M"
        raise ConflictError(
            f"volume {view.name} is smaller than {origin}",
            hint=f"grow it first: `vastskyctl volume grow {view.name} {size}`",
        )
    if sector_bytes and view.sector_bytes not in (0, sector_bytes):
        warn(
            f"{origin} had {sector_bytes}-byte sectors, and {view.name} has"
            f" {view.sector_bytes}-byte sectors. Its partitions will not be found, and some file"
            " systems will not mount. To read them: `losetup --find --show --partscan"
            f" --sector-size {sector_bytes} {volume_device(view.name)}`",
            important=True,
        )


def _check_snapshot(
    client: Client, view: views.VolumeView, snapshot: requests.CreateSnapshot
) -> None:
    if any(each.name == snapshot.name for each in view.snapshots):
        raise ExistsError(
            f"volume {view.name} already has a snapshot {snapshot.name}",
            hint=f"delete it (`vastskyctl snapshot delete {view.name}@{snapshot.name}`), or import"
            " into another volume",
        )
    if INCOMPLETE_IMPORT not in view.labels:  # which rules out snapshots until the end
        check_request(client, snapshot)


def _check_base(client: Client, view: views.VolumeView, copy: views.VolumeCopy) -> None:
    """Raises an error unless the volume's contents equal the incremental stream's base snapshot."""
    bases = [each.name for each in view.snapshots if each.content == copy.since_content]
    if not bases:
        raise ConflictError(
            f"the stream is incremental, and volume {view.name} lacks its base snapshot"
            f" {copy.volume}@{copy.since}",
            hint=f"import {copy.volume}@{copy.since} first",
        )
    if all(ask_changes(client, view.id, base, "").changes for base in bases):
        raise ConflictError(
            f"volume {view.name} has changed since {view.name}@{bases[-1]}, possibly by an"
            " interrupted import",
            hint=f"roll it back first: `vastskyctl volume detach {view.name}`,"
            f" `vastskyctl snapshot rollback {view.name}@{bases[-1]}`,"
            f" `vastskyctl volume attach {view.name}`",
        )


def _confirm(fd: int, view: views.VolumeView) -> None:
    """Asks for confirmation if the first MiB is not all zeros. File systems, partition tables, LVM
    and LUKS have their signatures there."""
    if not is_zeros(os.pread(fd, MIB, 0)):
        confirm(f"Volume {view.name} contains data, which will be lost. Continue?")


@contextmanager
def _writing(client: Client, view: views.VolumeView, origin: str) -> Iterator[images.Show]:
    """Shows the progress, and labels the volume meanwhile. The label outlasts a killed import."""
    mark = (INCOMPLETE_IMPORT,)
    client.ask(requests.SetLabels(volume=view.id, add=mark, remove=()), requests.Done)
    try:
        with show_progress(f"import {view.name}", view.size_bytes) as show:
            yield show
        client.ask(requests.SetLabels(volume=view.id, add=(), remove=mark), requests.Done)
    except BaseException:
        say(f"the import of {origin} into volume {view.name} is incomplete: run it again", err=True)
        raise
