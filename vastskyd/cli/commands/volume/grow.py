"""Defines `vastskyctl volume grow`."""

from contextlib import suppress

import click

from vastskyd.cli.commands.volume.arguments import ask_volume, name_argument
from vastskyd.cli.connect import connect
from vastskyd.cli.job_wait import start_job
from vastskyd.cli.options import RequestOptions, job_options, option, size_bytes
from vastskyd.cli.outcome import wants_json
from vastskyd.cli.output.text import summarize
from vastskyd.cli.simulation import refuse_in_simulation
from vastskyd.model.api import requests
from vastskyd.model.errors import UnreachableError
from vastskyd.model.mount_points import MOUNT_ROOT
from vastskyd.model.units import MIB, SECTOR_BYTES


def _size(ctx: click.Context, param: click.Parameter, value: tuple[str, ...]) -> tuple[bool, int]:
    """Returns whether the size is relative (+), and the size in bytes: 0 if it was omitted."""
    text = " ".join(value).strip()
    added = text.startswith("+")
    size = text.removeprefix("+").strip()
    found = size_bytes(ctx, param, (size,)) if value else 0
    if added and size[-1:].isdigit() and found < MIB and found % SECTOR_BYTES:
        raise click.BadParameter(f"{text} means bytes: add a unit, as in +{size}G", ctx, param)
    return added, found


@click.command()
@name_argument
@click.argument("size", nargs=-1, callback=_size, metavar="[+]SIZE")
@option("--fs", "with_fs", is_flag=True,
        help="Also grow the file system (ext4, xfs or btrfs), which must be mounted on this host."
        " Without SIZE, grow only the file system.")  # fmt: skip
@job_options
def grow(name: str, size: tuple[bool, int], with_fs: bool, options: RequestOptions) -> None:
    """Grow a volume online.

    SIZE is the new size, or with + the amount to add. Volumes cannot shrink; asking for the current
    size succeeds. A clone grows once it has been copied. The file system of a share, or of a volume
    that is served with --mount, grows automatically.

    \b
    Examples:
      vastskyctl volume grow data 200G --fs
      vastskyctl volume grow data +50G
      vastskyctl volume grow data --fs

    With --json: Job.
    """
    added, asked_bytes = size
    if not asked_bytes and (not with_fs or wants_json() or options.dry_run):
        raise click.UsageError("SIZE is missing, such as 200G or +50G")
    if with_fs and options.no_wait:
        raise click.UsageError("--fs cannot be combined with --no-wait")
    if with_fs:
        from vastskyd.cli.commands.volume import file_system  # noqa: PLC0415 - slow to load

        refuse_in_simulation("volume grow --fs", "file systems")
        mounted = file_system.mounted_at(name)
    if asked_bytes:
        with connect() as client:
            total_bytes = asked_bytes + (ask_volume(client, name).size_bytes if added else 0)
            request = requests.GrowVolume(volume=name, size_bytes=total_bytes)
            start_job(client, request, options)
    if with_fs and not options.dry_run:
        is_served = _is_served(name, mounted)  # two resizes at once would fail
        if not is_served:
            file_system.grow(mounted)
        if not wants_json():
            outcome = "grows automatically" if is_served else "has grown"
            summarize(f"the file system on {mounted} {outcome}")


def _is_served(name: str, mounted: str) -> bool:
    """Returns whether the head has mounted the volume. The default mount point shows that
    without the manager."""
    if mounted == f"{MOUNT_ROOT}/{name}":
        return True
    with suppress(UnreachableError), connect() as client:
        service = ask_volume(client, name).service
        return service is not None and bool(service.mount_point)
    return False
