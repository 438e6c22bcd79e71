"""Defines `vastskyctl status`."""

import sys
from functools import partial

import click
import msgspec
from msgspec.structs import replace

from vastskyd.cli.connect import Client, ask_local, connect
from vastskyd.cli.options import option
from vastskyd.cli.outcome import wants_json
from vastskyd.cli.output.node import fence_devices
from vastskyd.cli.output.table import Column, print_table
from vastskyd.cli.output.text import cell, paint, print_json, print_list, print_properties, say
from vastskyd.cli.output.volume import may_fail
from vastskyd.cli.output.watch import print_answer, watch_options
from vastskyd.model.api import requests, views
from vastskyd.model.errors import UnreachableError, VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import format_size

CHECK_TIMEOUT_S = 30.0
_CHECK_STATES = ("OK", "WARNING", "CRITICAL", "UNKNOWN")  # by exit code
_COLUMNS = (
    Column("VOLUME"), Column("DEVICE", spare=1), Column("STATE"), Column("MESSAGE", least=24),
)  # fmt: skip


class _Plugin(click.Command):
    """With --check, a usage error is UNKNOWN: a monitoring system shows status 2 as CRITICAL."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        is_check, has_json = "--check" in args, "--json" in args
        try:
            if is_check and {"--watch", "--local"} & {*args} and not ctx.resilient_parsing:
                ctx.fail("--check cannot be combined with --watch or --local")
            return super().parse_args(ctx, args)
        except click.UsageError as error:
            if is_check:
                say(f"VASTSKY UNKNOWN: {cell(error.format_message())}", err=has_json)
                ctx.exit(_CHECK_STATES.index("UNKNOWN"))
            raise


@click.command(cls=_Plugin)
@option("--local", is_flag=True, help="Show this host's state without contacting the manager.")
@option("--check", is_flag=True, help="Exit like a monitoring plugin: 0 OK, 1 warning, 2 critical"
        " or unreachable, 3 unknown.")  # fmt: skip
@option("--ignore", multiple=True, metavar="KIND[:SUBJECT]",
        help="With --check, disregard problems of this kind, or only those of one node, disk or"
        " volume. vastskyd(8) lists the kinds.")  # fmt: skip
@watch_options
def status(watch: bool, local: bool, check: bool, ignore: tuple[str, ...]) -> None:
    """Show the cluster's health, problems and capacity.

    If the manager is unreachable, the state of this host and its volumes is shown instead.

    \b
    Examples:
      vastskyctl status --watch
      vastskyctl status --check

    With --json: ClusterStatus; LocalView with --local.
    """
    if check:
        click.get_current_context().exit(_check(ignore))
    if ignore:
        raise click.UsageError("--ignore needs --check")
    with connect() as client:
        if local:
            print_answer(lambda: ask_local(client), _show_local, watch=watch)
            return
        try:
            ask = partial(client.ask, requests.ShowStatus(), views.ClusterStatus)
            print_answer(ask, partial(_show, client), watch=watch)
        except UnreachableError:
            if not wants_json():
                _show_local(ask_local(client))
            raise


def _check(ignore: tuple[str, ...]) -> int:
    """Prints the state with the worst problem, then the other problems. Returns the exit code."""
    from vastskyd.cli.client import Client as BusClient  # noqa: PLC0415 - slow to load

    try:
        with BusClient(timeout_s=CHECK_TIMEOUT_S, may_start=False) as client:
            request = requests.ShowStatus(brief=not wants_json(), ignore=ignore)
            view = client.ask(request, views.ClusterStatus)
    except VastskyError as error:
        code, lines = 2 if isinstance(error, UnreachableError) else 3, [error.message]
    else:
        # The manager adds the problems of its database after it has applied `ignore`.
        left = tuple(each for each in view.worst_problems if not each.is_among(ignore))
        view = replace(view, worst_problems=left)
        severities = {each.severity.value for each in view.worst_problems}
        code = 2 if "error" in severities else int("warning" in severities)
        has_selectors = bool(ignore) or sys.stdout.isatty()  # scripts get the released lines
        lines = [
            f"{each.message} [{_selector(each)}]" if has_selectors else each.message
            for each in view.worst_problems
        ] or [f"volumes: {_volumes(view)}"]
        if wants_json():
            print_json(view)
            return code
    text = "\n".join(map(cell, lines)).replace("|", "/")  # a bar starts performance data
    click.echo(f"VASTSKY {_CHECK_STATES[code]}: {text}", err=wants_json())
    return code


def _selector(problem: views.Problem) -> str:
    return f"{problem.kind}:{problem.about}" if problem.about else problem.kind


def _show(client: Client, view: views.ClusterStatus) -> None:
    lacking, local = view.volumes_without_backup, ask_local(client)
    print_properties(
        ("Cluster", f"{view.name} ({view.cluster})"),
        ("Health", paint(view.health)),
        ("Manager", _managers(view)),
        ("Standby", _standby(view)),
        ("Fencing", _fencing(client, view)),
        ("Nodes", f"{view.nodes_online} of {view.nodes} online"),
        ("Disks", f"{view.disks_online} of {view.disks} online"),
        ("Volumes", _volumes(view)),
        ("Services", _services(view.service_states)),
        ("No backup", f"{lacking} of {view.volumes} volumes" if lacking else ""),
        ("Tolerance", _tolerance(view)),
        (
            "Capacity",
            f"{format_size(view.capacity_bytes)}, {format_size(view.free_bytes)} free",
        ),
        ("Allocated", _allocated(view)),
        ("Unusable", _unusable(view)),
        ("Data path", _data_path(view)),
        ("Copies", f"on different {view.copies_apart}s"),
        ("Trust", "storage hosts may change the cluster" if view.trust_storage_hosts else ""),
        ("Jobs", f"{view.jobs_running} running"),
        ("This host", _describe(local)),
    )
    print_list("Problems", view.problems)
    print_list("Notes", view.notes)


def _standby(view: views.ClusterStatus) -> str:
    if not view.standby_manager:
        return ""
    how = "is automatic" if view.automatic_takeover else "needs a command"
    return f"{view.standby_manager}; its copy is {paint(view.standby_copy)}; a takeover {how}"


def _fencing(client: Client, view: views.ClusterStatus) -> str:
    pair = (view.manager, view.standby_manager) if view.standby_manager else ()
    found = (client.ask(requests.ListNodes(node=NodeId(each)), views.NodeList) for each in pair)
    nodes = [node for each in found for node in each.nodes if node.fence_devices]
    return "; ".join(f"{node.id}: {fence_devices(node)}" for node in nodes)


def _data_path(view: views.ClusterStatus) -> str:
    if view.encryption != "tls":
        return "not encrypted"
    counts = {"iSCSI": view.volumes_over_iscsi, "NVMe/TCP": view.volumes_over_nvme}
    exceptions = [f"{n} volume{'s' * (n != 1)} over {name}" for name, n in counts.items() if n]
    if exceptions:
        return f"encrypted (TLS), except {' and '.join(exceptions)}"
    if view.allow_unencrypted_transports:
        return "encrypted (TLS); unencrypted transports are allowed"
    return "encrypted (TLS)"


def _unusable(view: views.ClusterStatus) -> str:
    """Describes the free space that cannot be allocated now; empty if there is none."""
    parts = (
        (view.free_unreachable_bytes, "on unreachable nodes"),
        (view.free_unschedulable_bytes, "on nodes in maintenance or on disks being emptied"),
    )
    return "; ".join(f"{format_size(size)} free {where}" for size, where in parts if size)


def _volumes(view: views.ClusterStatus) -> str:
    single = f"; {view.volumes_single} with a single copy" if view.volumes_single else ""
    return f"{view.count_healthy()} of {view.volumes} healthy{single}"


def _services(states: views.ServiceStates | None) -> str:
    counts = {} if states is None else msgspec.structs.asdict(states)
    if not (total := sum(counts.values())):
        return ""
    serving = counts.pop("serving")
    others = ", ".join(f"{count} {state}" for state, count in counts.items() if count)
    return f"{serving} of {total} serving" + (f"; {others}" if others else "")


def _tolerance(view: views.ClusterStatus) -> str:
    others = " (not counting single copies)" if view.volumes_single else ""
    survived = f"data survives the loss of {view.tolerated_failures} of the hosts{others}"
    if view.tolerated_failures and 0 < len(view.managers) < 2 * (len(view.managers_down) + 1):
        return f"no other manager may fail; {survived}"
    if view.blocking_manager:
        until = ", until a takeover" if view.standby_manager else ""
        return f"writes block if {view.blocking_manager} fails{until}; {survived}"
    return may_fail(view.tolerated_failures) + (others if view.tolerated_failures else "")


def _allocated(view: views.ClusterStatus) -> str:
    if not view.volume_bytes:
        return ""
    return f"{format_size(view.used_bytes)} raw, for {format_size(view.volume_bytes)} of volumes"


def _show_local(view: views.LocalView) -> None:
    print_properties(("Cluster", view.cluster_name), ("This host", _describe(view)))
    print_list("Problems on this host", view.problems)
    if view.volumes:
        say("\nVolumes on this host:")
        print_table(
            _COLUMNS,
            [(each.name, each.device, paint(each.state), each.message) for each in view.volumes],
        )


def _describe(local: views.LocalView) -> str:
    if not local.node:
        return f"not in a cluster; vastskyd {local.version}"
    roles = ", ".join(["standby manager"] * (local.node == local.standby_manager) + [*local.roles])
    manager = "connected to" if local.connected else "not connected to"
    return f"{local.node}: {roles}; {manager} the manager; vastskyd {local.version}"


def _managers(view: views.ClusterStatus) -> str:
    """Formats the list of managers, with the leader first."""
    followers = (node for node in view.managers if node != view.manager)
    others = [f"{node} (down)" if node in view.managers_down else node for node in followers]
    return f"{view.manager} (leader), {', '.join(others)}" if others else view.manager
