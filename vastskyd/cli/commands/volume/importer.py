"""Writes a stream to a volume, for `vastskyctl volume import`."""

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, BinaryIO

import click

from vastskyd.cli.commands.volume.changes import ask_changes
from vastskyd.cli.commands.volume.exporter import show_progress
from vastskyd.cli.job_wait import check_request, run_quietly
from vastskyd.cli.output.text import require_terminal, say
from vastskyd.model.api import requests, views
from vastskyd.model.device_names import volume_device
from vastskyd.model.errors import BusyError, ConflictError, ExistsError, VastskyError
from vastskyd.model.units import MIB
from vastskyd.stream.device_writer import VolumeWriter, open_exclusive
from vastskyd.stream.format import StreamReader, is_zeros

if TYPE_CHECKING:
    from vastskyd.cli.client import Client


@contextmanager
def source(name: str) -> Iterator[BinaryIO]:
    if name == "-":
        yield sys.stdin.buffer
        return
    try:
        opened = open(name, "rb")  # noqa: SIM115  # closed below
    except OSError as error:
        raise click.UsageError(f"cannot read {name}: {error.strerror}") from None
    with opened:
        yield opened


def import_stream(
    client: "Client",
    reader: StreamReader,
    view: views.VolumeView,
    *,
    create_snapshot: bool,
    confirmed: bool,
) -> None:
    """Writes the stream to the volume, then optionally snapshots the result."""
    copy = reader.copy
    snapshot = requests.CreateSnapshot(volume=view.id, name=copy.snapshot, content=copy.content)
    _check_target(client, view, copy, snapshot if create_snapshot else None)
    _warn_of_sector_size(view, copy)
    if copy.decrypted and not view.key_id:
        say(f"warning: {copy.volume} is encrypted, and {view.name} is not", err=True)
    with open_exclusive(volume_device(view.name), view.name) as fd:
        if copy.since:
            _check_base(client, view, copy)
        elif not confirmed:
            _confirm(fd, view)
        with _warn_on_failure(view, copy):
            _write(fd, reader, view)
        if create_snapshot:
            _create_snapshot(client, view, snapshot)


def _warn_of_sector_size(view: views.VolumeView, copy: views.VolumeCopy) -> None:
    if copy.sector_bytes and view.sector_bytes not in (0, copy.sector_bytes):
        say(
            f"warning: {copy.volume} had {copy.sector_bytes}-byte sectors, and {view.name} has"
            f" {view.sector_bytes}-byte sectors. Its partitions will not be found, and some file"
            " systems will not mount. To read them: `losetup --find --show --partscan"
            f" --sector-size {copy.sector_bytes} {volume_device(view.name)}`",
            err=True,
        )


def _create_snapshot(
    client: "Client", view: views.VolumeView, snapshot: requests.CreateSnapshot
) -> None:
    try:
        run_quietly(client, snapshot)
    except VastskyError:
        say(f"the import into volume {view.name} succeeded, but its snapshot failed", err=True)
        raise


def _check_target(
    client: "Client",
    view: views.VolumeView,
    copy: views.VolumeCopy,
    snapshot: requests.CreateSnapshot | None,
) -> None:
    """Raises an error if the volume is served or too small, or its snapshot would be refused."""
    if view.service is not None and view.service.mount_point:
        raise BusyError(
            f"volume {view.name} is served at {view.service.mount_point}",
            hint=f"import into another volume, or run `vastskyctl volume serve {view.name} --stop`",
        )
    if view.size_bytes < copy.size_bytes:
        size = f"{-(-copy.size_bytes // MIB)}M"
        raise ConflictError(
            f"volume {view.name} is smaller than {copy.volume}@{copy.snapshot}",
            hint=f"grow it first: `vastskyctl volume grow {view.name} {size}`",
        )
    if snapshot is None:
        return
    if any(each.name == copy.snapshot for each in view.snapshots):
        raise ExistsError(
            f"volume {view.name} already has a snapshot {copy.snapshot}",
            hint=f"delete it (`vastskyctl snapshot delete {view.name}@{copy.snapshot}`), or import"
            " into another volume",
        )
    check_request(client, snapshot)


def _check_base(client: "Client", view: views.VolumeView, copy: views.VolumeCopy) -> None:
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
    if is_zeros(os.pread(fd, MIB, 0)):
        return
    require_terminal()
    click.confirm(f"Volume {view.name} contains data, which will be lost. Continue?", abort=True)


@contextmanager
def _warn_on_failure(view: views.VolumeView, copy: views.VolumeCopy) -> Iterator[None]:
    try:
        yield
    except BaseException:
        say(
            f"the import of {copy.volume}@{copy.snapshot} into volume {view.name} is incomplete;"
            " its first MiB stays zeroed to prevent mounting. Run the import again",
            err=True,
        )
        raise


def _write(fd: int, reader: StreamReader, view: views.VolumeView) -> None:
    incremental = bool(reader.copy.since)
    discard = view.thin or bool(view.snapshots)
    unwritten = reader.copy.decrypted and bool(view.key_id)
    with show_progress(f"import {view.name}", view.size_bytes) as show:
        writer = VolumeWriter(
            fd, incremental=incremental, discard=discard, show=show, unwritten_gaps=unwritten
        )
        for part in reader.parts():
            writer.write(part)
        writer.end()
