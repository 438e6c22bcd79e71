"""Defines the commands of `vastskyctl disk`."""

import click

from vastskyd.cli.aliases import group
from vastskyd.cli.commands.disk_args import disks, nodes_and_paths
from vastskyd.cli.completion import class_names, disk_names, disks_to_enrol, node_names
from vastskyd.cli.connect import connect
from vastskyd.cli.job_wait import change_each, start_jobs
from vastskyd.cli.options import RequestOptions, change_options, job_options, not_empty, option
from vastskyd.cli.output.disk import short_name, show_disk
from vastskyd.cli.output.table import Column, print_table
from vastskyd.cli.output.text import interactive, paint, say
from vastskyd.cli.output.watch import print_answer, watch_options
from vastskyd.model.api import requests, views
from vastskyd.model.ids import NodeId
from vastskyd.model.units import format_size

_COLUMNS = (
    Column("NODE"), Column("DISK", least=16), Column("SIZE"), Column("FREE", spare=1),
    Column("STATE"), Column("CLASS", spare=1), Column("SERIAL", spare=4), Column("ID", spare=2),
    Column("PATH", spare=3), Column("MESSAGE", least=16),
)  # fmt: skip


_disks_argument = click.argument(
    "words", nargs=-1, required=True, metavar="NODE PATH | [NODE:]PATH... | ID...",
    callback=not_empty, shell_complete=disk_names,
)  # fmt: skip


@group
def disk() -> None:
    """Manage the disks that store volumes."""


@disk.command("list")
@option("--all", "all_", is_flag=True, help="Include disks that are not enrolled.")
@option("--node", field=requests.ListDisks.node, default="", metavar="NODE",
        shell_complete=node_names)  # fmt: skip
@option("--match", field=requests.ListDisks.match, default="", metavar="TEXT")
@option("--state", field=requests.ListDisks.state, default="", metavar="STATE")
@watch_options
def list_(all_: bool, node: str, match: str, state: str, watch: bool) -> None:
    """List enrolled disks.

    \b
    Examples:
      vastskyctl disk list --all --node store1
      vastskyctl disk list --match WD-WX42

    With --json: DiskList; a disk without an id is not enrolled.
    \f
    The DISK column has the name to use in commands. For a disk that is not enrolled, MESSAGE shows
    its contents, what is using it, or why `auto_enroll` skipped it; see vastskyd.toml(5).
    """
    with connect() as client:
        unlisted: list[views.DiskView] = []

        def ask() -> views.DiskList:
            request = requests.ListDisks(node=node, match=match, state=state)
            disks = client.ask(request, views.DiskList).disks
            unlisted[:] = [] if all_ else [each for each in disks if not each.id]
            return views.DiskList(disks=tuple(each for each in disks if all_ or each.id))

        def show(found: views.DiskList) -> None:
            print_table(_COLUMNS, [_row(each) for each in found.disks])
            free = sum(not each.in_use for each in unlisted)
            if free and interactive():
                say(f"\n{free} more can be enrolled: `vastskyctl disk list --all`")

        print_answer(ask, show, watch=watch)


def _row(view: views.DiskView) -> tuple[str, ...]:
    free = format_size(view.free_bytes) if view.id else ""
    size = format_size(view.size_bytes)
    state = "in-use" if view.in_use else paint(view.state)
    name = short_name(view)
    return (
        view.node, name, size, free, state, view.disk_class, view.serial, view.id, view.path,
        view.message,
    )  # fmt: skip


@disk.command()
@click.argument("words", nargs=-1, required=True, metavar="NODE PATH | [NODE:]PATH | ID",
                callback=not_empty, shell_complete=disk_names)  # fmt: skip
@watch_options
def show(words: tuple[str, ...], watch: bool) -> None:
    """Show a disk's volumes and SMART health.

    A path without NODE refers to this host.

    \b
    Examples:
      vastskyctl disk show /dev/sdb
      vastskyctl disk show store1:/dev/sdb

    With --json: DiskView.
    """
    with connect() as client:
        name, *more = disks(client, words)
        if more:
            raise click.UsageError("specify one disk; `vastskyctl disk list` lists all disks")
        request = requests.ListDisks(disk=name)
        print_answer(lambda: client.ask(request, views.DiskList).disks[0], show_disk, watch=watch)


@disk.command()
@click.argument("where", nargs=-1, required=True, metavar="NODE PATH | [NODE:]PATH...",
                shell_complete=disks_to_enrol)  # fmt: skip
@option("--wipe", field=requests.EnrolDisk.wipe, is_flag=True)
@option("--ignore-smart", "failing", old_name="--failing", field=requests.EnrolDisk.failing,
        is_flag=True)  # fmt: skip
@job_options
def enrol(where: tuple[str, ...], wipe: bool, failing: bool, options: RequestOptions) -> None:
    """Add disks to the cluster.

    A disk can be a whole drive, a partition, or a file set up with vastsky-file@.service. A path
    without NODE refers to this host. Disks that contain data or fail their SMART health check are
    refused by default. A disk that is already enrolled is left unchanged, even with --wipe. The
    free space of an enrolled disk is zeroed in the background.

    \b
    Examples:
      vastskyctl disk enrol /dev/sdb /dev/sdc3
      vastskyctl disk enrol store1 /dev/sdb
      vastskyctl disk enrol store1:/dev/disk/by-id/nvme-S5H9 --wipe

    With --json: JobList.
    """
    with connect() as client:
        changes = {
            f"{node}:{path}": requests.EnrolDisk(
                node=NodeId(node), path=path, wipe=wipe, failing=failing
            )
            for node, path in nodes_and_paths(client, where)
        }
        start_jobs(client, changes, options, always_list=True)


@disk.command()
@_disks_argument
@job_options
def retire(words: tuple[str, ...], options: RequestOptions) -> None:
    """Move the data off disks and remove them from the cluster.

    Volumes stay online. The job completes when the disk is empty; cancelling it keeps the disk in
    the cluster. The data of a lost disk is rebuilt from the other legs. A lost disk that holds
    the only copy of a volume is refused. A path without NODE refers to this host.

    \b
    Examples:
      vastskyctl disk retire store1:/dev/sdb
      vastskyctl disk retire store1:/dev/sdb store1:/dev/sdc --no-wait

    With --json: Job; JobList for several disks.
    """
    with connect() as client:
        changes = {name: requests.RetireDisk(disk=name) for name in disks(client, words)}
        start_jobs(client, changes, options)


@disk.command()
@_disks_argument
@option("--reason", field=requests.FailDisk.reason, default="", metavar="TEXT")
@option("--undo", field=requests.FailDisk.undo, is_flag=True)
@change_options
def fail(words: tuple[str, ...], reason: str, undo: bool, options: RequestOptions) -> None:
    """Mark disks as failing, so that their data is moved to other disks.

    The disks stay in use until they are empty. vastskyd monitors SMART itself; use this command for
    problems that SMART does not report. A path without NODE refers to this host.

    \b
    Examples:
      vastskyctl disk fail store1:/dev/sdb --reason "clicking noise"
      vastskyctl disk fail store1:/dev/sdb --undo

    With --json: Done.
    """
    if undo and reason:
        raise click.UsageError("--undo cannot be combined with --reason")
    with connect() as client:
        changes = {
            name: requests.FailDisk(disk=name, reason=reason, undo=undo)
            for name in disks(client, words)
        }
        verb, participle = ("unmark", "unmarked") if undo else ("fail", "marked")
        change_each(client, changes, options, verb, participle)


@disk.command("set")
@_disks_argument
@option("--class", "disk_class", field=requests.SetDiskClass.disk_class,
        metavar="CLASS", shell_complete=class_names)  # fmt: skip
@option("--ignore-smart/--no-ignore-smart", "ignored", field=requests.SetSmartIgnored.ignored,
        default=None)  # fmt: skip
@change_options
def set_(
    words: tuple[str, ...], disk_class: str | None, ignored: bool | None, options: RequestOptions
) -> None:
    """Change the class of disks, or overrule their SMART health check.

    A disk is enrolled as `hdd` if the kernel reports that it rotates, and otherwise as `ssd`. No
    data is moved until `vastskyctl cluster rebalance`. A path without NODE refers to this host.

    \b
    Examples:
      vastskyctl disk set store1:/dev/sdb --class ssd
      vastskyctl disk set store1:/dev/sdc store2:/dev/sdc --class archive
      vastskyctl disk set store1:/dev/sdb --ignore-smart

    With --json: Done.
    """
    if (disk_class is None) == (ignored is None):
        raise click.UsageError("specify one of --class, --ignore-smart and --no-ignore-smart")
    with connect() as client:
        changes = {
            name: requests.SetSmartIgnored(disk=name, ignored=bool(ignored))
            if disk_class is None
            else requests.SetDiskClass(disk=name, disk_class=disk_class)
            for name in disks(client, words)
        }
        change_each(client, changes, options, "set", "changed")
