"""Defines the commands of `vastskyctl node`."""

from collections.abc import Sequence
from typing import Any

import click

from vastskyd.cli.aliases import group
from vastskyd.cli.commands.node_fence import CommandWithFence, fence, read_devices, set_devices
from vastskyd.cli.completion import fence_agents, node_names
from vastskyd.cli.connect import Client, connect
from vastskyd.cli.job_wait import change_each, start_job
from vastskyd.cli.options import (
    Choice,
    RequestOptions,
    change_options,
    duration_s,
    job_options,
    not_empty,
    option,
)
from vastskyd.cli.output.disk import short_name
from vastskyd.cli.output.node import fence_devices, node_state
from vastskyd.cli.output.table import Column, print_table
from vastskyd.cli.output.text import name_some, paint, print_properties, say
from vastskyd.cli.output.volume import health
from vastskyd.cli.output.watch import print_answer, print_query, watch_options
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.jobs import Job
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import BusyError
from vastskyd.model.ids import NodeId
from vastskyd.model.state.reported_state import BAD_BLOCK_LOG
from vastskyd.model.units import format_size

_LARGE_PAGES = "over 4 KiB, so this head has no parity and no bad block log"
_COLUMNS = (
    Column("NODE"), Column("STATE"), Column("ROLES", spare=2), Column("RACK", spare=1),
    Column("ADDRESSES", least=16),
)  # fmt: skip
_PAIR_COLUMNS = (Column("STANDBY MANAGER"), Column("FENCE DEVICES", spare=3))
_DISK_COLUMNS = (
    Column("DISK"), Column("SIZE", spare=2), Column("FREE", spare=1), Column("STATE"),
    Column("VOLUMES", least=16),
)  # fmt: skip


@group
def node() -> None:
    """Manage the cluster's hosts."""


@node.command("list")
@watch_options
def list_(watch: bool) -> None:
    """List all nodes and their states.

    \b
    Example:
      vastskyctl node list

    With --json: NodeList.
    """
    print_query(requests.ListNodes(), _show, watch=watch)


def _show(found: views.NodeList) -> None:
    has_pair = any(each.standby_copy for each in found.nodes)
    columns = (*_COLUMNS, *_PAIR_COLUMNS) if has_pair else _COLUMNS
    print_table(columns, [_row(each)[: len(columns)] for each in found.nodes])


def _row(view: views.NodeView) -> tuple[str, ...]:
    roles, addresses = ",".join(view.roles), ",".join(view.addresses)
    pair = paint(view.standby_copy), fence_devices(view)
    return view.id, node_state(view), roles, view.rack, addresses, *pair


@node.command()
@click.argument("name", metavar="NODE", callback=not_empty, shell_complete=node_names)
@watch_options
def show(name: str, watch: bool) -> None:
    """Show a node with its disks and attached volumes.

    \b
    Example:
      vastskyctl node show store1

    With --json: NodeView.
    """

    def ask() -> views.NodeView:
        return client.ask(requests.ListNodes(node=NodeId(name)), views.NodeList).nodes[0]

    def show(view: views.NodeView) -> None:
        disks = client.ask(requests.ListDisks(node=view.id), views.DiskList).disks
        _show_one(view, disks, _volumes_on(client, view.id))

    with connect() as client:
        print_answer(ask, show, watch=watch)


def _volumes_on(client: Client, node: NodeId) -> Sequence[views.VolumeView]:
    return client.ask(requests.ListVolumes(head=node, brief=True), views.VolumeList).volumes


def _capacity(view: views.NodeView) -> str:
    sizes = map(format_size, (view.capacity_bytes, view.used_bytes, view.free_bytes))
    return "{}, {} used, {} allocatable".format(*sizes) if view.capacity_bytes else ""


def _show_one(
    view: views.NodeView,
    disks: Sequence[views.DiskView],
    volumes: Sequence[views.VolumeView],
) -> None:
    print_properties(
        ("Node", view.id),
        ("State", node_state(view)),
        ("Maintenance", view.maintenance),
        ("Roles", ", ".join(view.roles)),
        ("Standby manager", view.standby_copy and f"its copy is {paint(view.standby_copy)}"),
        ("Fence devices", fence_devices(view)),
        ("Addresses", ", ".join(view.addresses)),
        ("Unreachable at", ", ".join(view.unreached)),
        ("Rack", view.rack),
        ("Capacity", _capacity(view)),
        ("vastskyd", view.version),
        ("Kernel", view.kernel_fault),
        ("Page size", _LARGE_PAGES if BAD_BLOCK_LOG in view.unsupported else ""),
        ("Keys", ", ".join(view.key_ids)),
        ("Volumes", ", ".join(f"{each.name} ({health(each)})" for each in volumes)),
        ("Standby for", f"{view.standby_for} volumes" if view.standby_for else ""),
    )
    enrolled = [each for each in disks if each.id]
    if enrolled:
        say()
        print_table(_DISK_COLUMNS, [_disk_row(each) for each in enrolled])


def _disk_row(disk: views.DiskView) -> tuple[str, ...]:
    sizes = map(format_size, (disk.size_bytes, disk.free_bytes))
    return short_name(disk), *sizes, paint(disk.state), ",".join(disk.volumes)


@node.command()
@click.argument("names", nargs=-1, required=True, metavar="NODE...", shell_complete=node_names)
@change_options
def remove(names: tuple[str, ...], options: RequestOptions) -> None:
    """Remove nodes from the cluster.

    An online node must have no disks and no attached volumes, and be no volume's only standby head.
    A node that has been unreachable for 30 s is removed regardless: its legs are rebuilt on other
    disks, and its volumes can be attached elsewhere. A node that holds the only copy of a volume is
    refused.

    Prefer `node replace`, which first moves the node's data and duties to other nodes. This command
    is for a node that is empty, or lost while no other node can take its place.

    \b
    Example:
      vastskyctl node remove store3

    With --json: Done.
    """
    changes = {name: requests.RemoveNode(node=NodeId(name)) for name in names}
    with connect() as client:
        change_each(client, changes, options, "remove", "removed")


@node.command()
@click.argument("name", metavar="NODE", callback=not_empty, shell_complete=node_names)
@option("--with", "successor", field=requests.ReplaceNode.successor, metavar="NODE",
        callback=not_empty, shell_complete=node_names)  # fmt: skip
@job_options
def replace(name: str, successor: str | None, options: RequestOptions) -> None:
    """Move everything off a node, and remove it.

    Its legs, services, idle attachments, standby entries and manager role go to other nodes, and
    its disks are wiped. The node may be dead. What cannot move is named; repeat the command then.

    \b
    Example:
      vastskyctl node replace store3 --with store4

    With --json: Job.
    """
    request = requests.ReplaceNode(node=NodeId(name), successor=successor or "")
    with connect() as client:
        start_job(client, request, options)


@node.command()
@click.argument("name", metavar="NODE", callback=not_empty, shell_complete=node_names)
@option("--duration", "for_s", old_name="--for", field=requests.MaintainNode.for_s, default="2h",
        show_default=True, metavar="TIME", callback=duration_s)  # fmt: skip
@option("--until-online", "until_back", old_name="--until-back",
        field=requests.MaintainNode.until_back, is_flag=True)  # fmt: skip
@option("--evacuate", "empty", old_name="--empty", field=requests.MaintainNode.empty, is_flag=True)
@option("--force", field=requests.MaintainNode.force, is_flag=True)
@click.option("--require-idle", is_flag=True, help="Exit with status 4 if volumes remain attached"
              " to the node. It stays in maintenance.")  # fmt: skip
@job_options
def maintain(name: str, require_idle: bool, options: RequestOptions, **plan: Any) -> None:
    """Put a node into maintenance, and wait until it is safe to shut down.

    Idle volumes, services, and iSCSI exports with a floating address move to their standby heads;
    volumes that stay are reported.
    During the maintenance window, the node's legs are not rebuilt elsewhere and nothing new is
    placed on it. When it returns, `raid1` legs receive only the writes that they missed; other legs
    are rebuilt in full.

    \b
    Examples:
      vastskyctl node maintain store3 --until-online --require-idle
      vastskyctl node maintain store3 --duration 4h --evacuate

    With --json: Job.
    \f
    It is safe to shut the node down when all of its data has a complete copy elsewhere. If another
    node is in maintenance and the two share a volume, the command waits for that node. A host that
    shuts down or reboots cleanly enters maintenance automatically, for 30 minutes.
    """
    if require_idle and options.no_wait:
        raise click.UsageError("--require-idle and --no-wait cannot be combined")
    request = requests.MaintainNode(node=NodeId(name), **plan)
    with connect() as client:
        if require_idle:
            start_job(client, request, options, lambda job: _check_idle(client, request.node, job))
        else:
            start_job(client, request, options)


def _check_idle(client: Client, name: NodeId, job: Job) -> None:
    if volumes := _volumes_on(client, name):
        listed = name_some([each.name for each in volumes])
        raise BusyError(
            f"volumes are still attached to {name}: {listed}. Otherwise {job.message}",
            hint="stop their programs, repair their standby heads, or detach them, and repeat the"
            f" command; or give up: `vastskyctl node resume {name}`",
        )


@node.command()
@click.argument("names", nargs=-1, required=True, metavar="NODE...", shell_complete=node_names)
@change_options
def resume(names: tuple[str, ...], options: RequestOptions) -> None:
    """Take nodes out of maintenance.

    \b
    Example:
      vastskyctl node resume store3

    With --json: Done.
    """
    changes = {name: requests.ResumeNode(node=NodeId(name)) for name in names}
    with connect() as client:
        change_each(client, changes, options, "resume", "resumed")


@node.command()
@click.argument("names", nargs=-1, required=True, metavar="NODE...", shell_complete=node_names)
@change_options
def fail(names: tuple[str, ...], options: RequestOptions) -> None:
    """Declare unreachable nodes lost, instead of waiting for them to return.

    Their volumes fail over to standby heads, and their legs are rebuilt immediately. If such a
    node returns, it is used again and its obsolete legs are wiped. A reachable node is refused.

    \b
    Example:
      vastskyctl node fail store3

    With --json: Done.
    """
    changes = {name: requests.FailNode(node=NodeId(name)) for name in names}
    with connect() as client:
        change_each(client, changes, options, "fail", "declared lost")


@node.command("set", cls=CommandWithFence)
@click.argument("name", metavar="NODE", callback=not_empty, shell_complete=node_names)
@option("--rack", field=requests.SetNode.rack, metavar="RACK")
@option("--role", "roles", field=requests.SetNode.roles, multiple=True, type=Choice(Role))
@click.option("--fence", "agents", multiple=True, metavar="AGENT", shell_complete=fence_agents,
              help="The fence agent of a device that switches the node's power, such as"
              " fence_ipmilan. Repeat it for further devices. Consecutive ones with the same agent,"
              " such as the outlets of two power supplies, are switched together.")  # fmt: skip
@click.option("--fence-options-file", "files", multiple=True, metavar="FILE", callback=not_empty,
              type=click.Path(allow_dash=True, readable=False),
              help="Read the options of that agent from FILE, or from standard input if FILE is -."
              " Each --fence needs one.")  # fmt: skip
@option("--no-fence", is_flag=True, help="Remove the node's fence devices.")
@job_options
def set_(
    name: str,
    rack: str | None,
    roles: tuple[Role, ...],
    agents: tuple[str, ...],
    files: tuple[str, ...],
    no_fence: bool,
    options: RequestOptions,
) -> None:
    """Change a node's rack, roles or fence devices.

    Volumes stay online, and no data is moved. A role that is in use cannot be removed.

    Fence devices let a standby manager take over automatically. Only root may set them, and --fence
    replaces the node's earlier devices. Test each one with `node fence` afterwards.

    \b
    Examples:
      vastskyctl node set store3 --rack b --role storage,head
      vastskyctl node set host2 --fence fence_ipmilan --fence-options-file bmc

    With --json: Job; NodeView with --fence or --no-fence.
    \f
    The file has one `name=value` line for each option that the agent's manual page lists under
    STDIN PARAMETERS. Blank lines and lines that begin with `#` are ignored, as are spaces around
    the name and the value. Enclose a value in double quotes to keep such spaces, or if it has a
    `#` after a space. No command shows the options again.
    """
    has_fence = bool(agents or files)
    if [rack is not None or bool(roles), has_fence, no_fence].count(True) != 1:
        raise click.UsageError("specify --rack or --role, or else either --fence or --no-fence")
    if has_fence or no_fence:
        set_devices(NodeId(name), read_devices(agents, files), options)
        return
    request = requests.SetNode(node=NodeId(name), rack=rack, roles=roles)
    with connect() as client:
        start_job(client, request, options)


node.add_command(fence)
