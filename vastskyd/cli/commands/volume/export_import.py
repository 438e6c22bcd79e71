"""Defines `vastskyctl volume export` and `volume import`. Their implementations are imported
lazily, to keep start-up fast."""

import sys
from typing import Any

import click

from vastskyd.cli.commands.volume.arguments import (
    any_name_argument,
    ask_volume,
    name_argument,
    split_name,
)
from vastskyd.cli.commands.volume.changes import volume_here
from vastskyd.cli.completion import snapshots_of_argument
from vastskyd.cli.connect import connect
from vastskyd.cli.options import json_option, not_empty, option, yes_option
from vastskyd.cli.outcome import wants_json
from vastskyd.cli.output.text import print_json, print_result, say, summarize
from vastskyd.cli.simulation import refuse_in_simulation
from vastskyd.model.api import requests
from vastskyd.model.errors import ConflictError
from vastskyd.model.units import format_size

file_argument = click.argument(
    "file", metavar="FILE|-", callback=not_empty, type=click.Path(allow_dash=True)
)
_FORMATS = click.Choice(["stream", "raw", "qcow2", "vmdk"], case_sensitive=False)


@click.command()
@any_name_argument
@file_argument
@option("--format", "format_", type=_FORMATS, default_text="stream", help="The format of FILE.")
@option("--since", default="", metavar="SNAPSHOT", shell_complete=snapshots_of_argument,
        help="Export only the changes since this earlier snapshot (incremental).")  # fmt: skip
@option("--decrypt", is_flag=True,
        help="Export an encrypted volume. The result is not encrypted.")  # fmt: skip
@yes_option
@json_option
def export(name: str, file: str, format_: str | None, since: str, decrypt: bool, yes: bool) -> None:
    """Export a volume or snapshot as an image, to a block device, or as a stream.

    Run this as root on the volume's head. An image is sparse. A volume's is taken from a temporary
    snapshot, unless it is idle and has no thin pool. A stream requires a snapshot, is checksummed,
    omits unwritten and zero blocks, and can go to standard output (-).

    \b
    Examples:
      vastskyctl volume export data data.qcow2 --format qcow2
      vastskyctl volume export data@monday /dev/vg0/data --format raw
      vastskyctl volume export data@tuesday --since monday /backup/data-tuesday
      vastskyctl volume export data@monday - | zstd > /backup/data-monday.zst

    With --json: VolumeCopy.
    \f
    The snapshot is attached meanwhile. FILE is readable by its owner only, and is named
    `.FILE.*.part` until it is complete. A device's first MiB stays zeroed until then. An image
    replaces a file or device only after a confirmation.
    """
    refuse_in_simulation("volume export", "block devices")
    image = "" if format_ in (None, "stream") else str(format_)
    if not image and "@" not in name:
        raise click.UsageError("write VOLUME@SNAPSHOT, or choose an image format with --format")
    if image and since:
        raise click.UsageError("only a stream can be incremental: omit --since or --format")
    if file == "-" and wants_json():
        raise click.UsageError("--json cannot be combined with -")
    if file == "-" and sys.stdout.isatty():
        raise click.UsageError("cannot write binary data to a terminal: use a FILE or a pipe")
    from vastskyd.cli.commands.volume import exporter  # noqa: PLC0415

    if image:
        exporter.check_output(file, image, confirmed=yes)
    elif not format_ and file.lower().endswith((".raw", ".img", ".qcow2", ".vmdk")):
        say(f"warning: without --format, {file} will be a stream and not an image", err=True)
    with connect() as client:
        if (view := volume_here(client, split_name(name)[0])).key_id and not decrypt:
            raise ConflictError(
                f"volume {view.name} is encrypted, and the export would contain its plaintext",
                hint="add --decrypt, and protect the result; backups hold ciphertext instead",
            )
        copy, size_bytes = exporter.export(client, name, since, file, image)
    if wants_json():
        print_json(copy)
    elif file != "-":
        summarize(f"exported {name} to {file}: {format_size(size_bytes)}")


@click.command("import")
@name_argument
@file_argument
@option("--format", "format_", type=_FORMATS, help="The format of FILE. A raw file requires it.")
@option("--thin", is_flag=True, help="If the volume is created: use thin provisioning.")
@option("--for-guest", is_flag=True, help="If it is created: make it a virtual machine's disk.")
@option("--no-snapshot", is_flag=True,
        help="Do not snapshot a stream's result. No incremental import can follow.")  # fmt: skip
@option("--force", is_flag=True,
        help="Import data that looks like an archive, an image or a truncated disk.")  # fmt: skip
@yes_option
@json_option
def import_(
    name: str,
    file: str,
    format_: str | None,
    no_snapshot: bool,
    force: bool,
    yes: bool,
    **settings: Any,
) -> None:
    """Import an image, a block device or a stream into a volume, overwriting its contents.

    Run this as root on the volume's head. The volume must be attached, not in use, and large
    enough; for an image or device, a missing one is created. After a stream, it gets a snapshot
    with the exported snapshot's name. An incremental stream requires the base snapshot, and no
    writes since it was imported.

    \b
    Examples:
      vastskyctl volume import vm17 debian.qcow2 --thin
      vastskyctl volume import data /dev/vg0/data
      zstd -dc /backup/data-monday.zst | vastskyctl volume import restored -

    With --json: VolumeCopy; VolumeView for an image or device.
    \f
    A full import asks for confirmation if the volume contains data. Until the import is complete,
    the volume has the label `vastsky/incomplete-import`, and its first MiB is zeroed. A device is
    raw unless --format says otherwise. A qcow2 or VMDK image implies --for-guest.
    """
    refuse_in_simulation("volume import", "block devices")
    if file == "-" and sys.stdin.isatty():
        raise click.UsageError("cannot read binary data from a terminal: use a FILE or a pipe")
    from vastskyd.cli.commands.volume import importer  # noqa: PLC0415

    format_ = importer.format_of(file, format_)
    with importer.source(file) as content, connect() as client:
        if format_ == "stream":
            copy = importer.import_stream(client, content, name, not no_snapshot, confirmed=yes)
            file = f"{copy.volume}@{copy.snapshot}"
        else:
            settings["for_guest"] |= format_ != "raw"
            new = requests.CreateVolume(name=name, size_bytes=0, copies=0, **settings)
            importer.import_image(client, file, format_, new, confirmed=yes, force=force)
        view = ask_volume(client, name)
    result = copy if format_ == "stream" else view
    print_result(result, f"imported {file} into volume {view.name}", changed=True)
