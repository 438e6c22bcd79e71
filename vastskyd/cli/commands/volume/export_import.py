"""Defines `vastskyctl volume export` and `volume import`. Their implementations are imported
lazily, to keep start-up fast."""

import sys

import click

from vastskyd.cli.commands.volume.arguments import name_argument, snapshot_argument, split_name
from vastskyd.cli.commands.volume.changes import volume_here
from vastskyd.cli.completion import snapshots_of_argument
from vastskyd.cli.connect import connect
from vastskyd.cli.options import json_option, not_empty, option, yes_option
from vastskyd.cli.output.text import print_json, say
from vastskyd.cli.simulation import refuse_in_simulation
from vastskyd.model.errors import ConflictError
from vastskyd.model.units import format_size

file_argument = click.argument(
    "file", metavar="FILE|-", callback=not_empty, type=click.Path(allow_dash=True)
)


@click.command()
@snapshot_argument
@file_argument
@option("--since", default="", metavar="SNAPSHOT", shell_complete=snapshots_of_argument,
        help="Export only the changes since this earlier snapshot (incremental).")  # fmt: skip
@option("--decrypt", is_flag=True,
        help="Export an encrypted volume. The stream is not encrypted.")  # fmt: skip
@json_option
def export(name: str, file: str, since: str, decrypt: bool, as_json: bool) -> None:
    """Export a snapshot to a file or to standard output (-).

    Run this as root on the volume's head. The stream is checksummed, and omits unwritten and zero
    blocks. An existing FILE is replaced only when the export is complete.

    \b
    Examples:
      vastskyctl volume export data@monday /backup/data-monday
      vastskyctl volume export data@tuesday --since monday /backup/data-tuesday
      vastskyctl volume export data@monday - | zstd > /backup/data-monday.zst

    With --json: VolumeCopy.
    \f
    The snapshot is attached for the duration of the export. FILE is readable by its owner only;
    while it is being written, it is named `.FILE.*.part`.
    """
    refuse_in_simulation("volume export", "block devices")
    if file == "-" and as_json:
        raise click.UsageError("--json cannot be combined with -")
    if file == "-" and sys.stdout.isatty():
        raise click.UsageError("cannot write binary data to a terminal: use a FILE or a pipe")
    from vastskyd.cli.commands.volume.exporter import describe, export_stream, snapshot_device  # noqa: PLC0415
    from vastskyd.cli.new_file import new_file  # noqa: PLC0415

    with connect() as client:
        volume_here(client, split_name(name)[0])
        copy = describe(client, name, since)
        if copy.decrypted and not decrypt:
            raise ConflictError(
                f"volume {copy.volume} is encrypted, and the stream would contain its plaintext",
                hint="add --decrypt, and protect the stream; backups hold ciphertext instead",
            )
        with new_file(file) as output, snapshot_device(client, name) as device:
            size_bytes = export_stream(client, copy, device, output)
    if as_json:
        print_json(copy)
    elif file != "-":
        say(f"exported {name} to {file}: {format_size(size_bytes)}")


@click.command("import")
@name_argument
@file_argument
@option("--no-snapshot", is_flag=True,
        help="Do not snapshot the result. No incremental import can follow.")  # fmt: skip
@yes_option
@json_option
def import_(name: str, file: str, no_snapshot: bool, yes: bool, as_json: bool) -> None:
    """Import an exported snapshot into a volume, overwriting its contents.

    Run this as root on the volume's head. The volume must be attached, not in use, and at least as
    large as the exported one. Afterwards it gets a snapshot with the exported snapshot's name. An
    incremental import requires the base snapshot, and no writes since it was imported.

    \b
    Examples:
      vastskyctl volume import restored /backup/data-monday
      zstd -dc /backup/data-monday.zst | vastskyctl volume import restored -

    With --json: VolumeCopy.
    \f
    A full import asks for confirmation if the volume contains data. The volume's first MiB stays
    zeroed until the import is complete, so that a partial import is never mistaken for a file
    system.
    """
    refuse_in_simulation("volume import", "block devices")
    if file == "-" and sys.stdin.isatty():
        raise click.UsageError("cannot read binary data from a terminal: use a FILE or a pipe")
    from vastskyd.cli.commands.volume.importer import import_stream, source  # noqa: PLC0415
    from vastskyd.stream.format import StreamReader  # noqa: PLC0415

    with source(file) as content, connect() as client:
        reader = StreamReader(content)
        copy = reader.copy
        view = volume_here(client, name)
        import_stream(client, reader, view, create_snapshot=not no_snapshot, confirmed=yes)
    if as_json:
        print_json(copy, changed=True)
    else:
        say(f"imported {copy.volume}@{copy.snapshot} into volume {view.name}")
