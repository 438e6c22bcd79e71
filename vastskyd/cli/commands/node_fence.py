"""Defines `vastskyctl node fence`, and sets a node's fence devices."""

from collections.abc import Iterator, Sequence
from contextlib import suppress

import click

from vastskyd.cli.completion import node_names
from vastskyd.cli.connect import Client, connect
from vastskyd.cli.fence_options import read_device
from vastskyd.cli.job_wait import change_now, show_progress
from vastskyd.cli.notices import warn
from vastskyd.cli.options import RequestOptions, json_option, not_empty, option, yes_option
from vastskyd.cli.outcome import wants_json
from vastskyd.cli.output.text import name_some, print_json, say, summarize
from vastskyd.cli.secrets import STDIN, CommandWithSecret
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.pairs import DEVICES_MAX, FenceDevice
from vastskyd.model.errors import VastskyError
from vastskyd.model.ids import NodeId


class CommandWithFence(CommandWithSecret):
    """Only after --fence may an extra argument be a password."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        ctx.allow_extra_args = any(each.startswith("--fence") for each in args)
        return super().parse_args(ctx, args)


def read_devices(agents: Sequence[str], files: Sequence[str]) -> tuple[FenceDevice, ...]:
    if len(agents) != len(files):
        raise click.UsageError("each --fence needs one --fence-options-file, in the same order")
    if len(agents) > DEVICES_MAX:
        raise click.UsageError(f"a host has at most {DEVICES_MAX} fence devices")
    if files.count(STDIN) > 1:
        raise click.UsageError("only one --fence-options-file can be standard input")
    return tuple(map(read_device, agents, files))


def set_devices(name: NodeId, devices: tuple[FenceDevice, ...], options: RequestOptions) -> None:
    request = requests.SetFenceDevices(node=name, devices=devices)
    text = f"fence devices of {name}: {', '.join(each.agent for each in devices) or 'none'}"

    def view() -> views.NodeView:
        return client.ask(requests.ListNodes(node=name), views.NodeList).nodes[0]

    with connect() as client:
        change_now(client, request, options, text, view=view)
        if devices and not (options.dry_run or wants_json()):
            _print_next_step(client, name, "next")


def _print_next_step(client: Client, name: NodeId, lead: str) -> None:
    """Names what an automatic takeover still needs, beginning with the devices of `name`."""
    with suppress(VastskyError):  # the command itself has succeeded
        status = client.ask(requests.ShowStatus(brief=True), views.ClusterStatus)
        other = status.standby_manager if name == status.manager else status.manager
        for node, peer in ((name, other), (other, name)):
            (view,) = client.ask(requests.ListNodes(node=NodeId(node)), views.NodeList).nodes
            if not view.fence_devices:
                command = f"vastskyctl node set {node} --fence AGENT --fence-options-file FILE"
                summarize(f"{lead}: `{command}`")
                return
            if not all(each.tested for each in view.fence_devices):
                summarize(
                    f"{lead}: `vastskyctl node fence {node}` on {peer}, which cuts the power of"
                    f" {node}; an untested device is not used"
                )
                return
        summarize("all fence devices have been tested, so a takeover is automatic")


@click.command()
@click.argument("name", metavar="NODE", callback=not_empty, shell_complete=node_names)
@option("--device", field=requests.FenceNode.device, metavar="N",
        type=click.IntRange(1, DEVICES_MAX))  # fmt: skip
@option("--dry-run", field=requests.FenceNode.dry_run, is_flag=True)
@yes_option
@json_option
def fence(name: str, device: int | None, dry_run: bool, yes: bool) -> None:
    """Test a fence device, by cutting the power of NODE and restoring it.

    Run this on the other host of the pair, once for each device: a device is used only after it has
    passed. NODE stops without a shutdown, and its services fail over. If it is the manager, this
    host takes over. Consecutive devices with the same agent are tested together. The test fails
    if a device is too slow for a takeover; NODE is switched on again in any case.

    \b
    Examples:
      vastskyctl node fence host2 --dry-run
      vastskyctl node fence host2

    With --json: FenceTest.
    """
    is_confirmed = RequestOptions(dry_run=dry_run).is_confirmed(yes)
    with connect() as client:
        request = requests.FenceNode(node=name, device=device or 0, dry_run=True)
        test = _ask_visibly(client, request, f"querying the fence device of {name}")
        if not is_confirmed or (dry_run and not wants_json()):
            for line in _describe(client, test):
                say(line, err=wants_json())
        _warn_of_unhealthy_volumes(client, test.node)
        if not is_confirmed:
            click.confirm(f"Cut the power of {test.node}?", abort=True, err=wants_json())
        if not dry_run:
            request = requests.FenceNode(node=name, device=test.device)
            test = _ask_visibly(client, request, f"switching {name} off with {test.agent}")
        if wants_json():
            print_json(test, changed=True)
        elif dry_run:
            summarize("dry run: the device answers; nothing was changed")
        else:
            summarize(f"{test.agent} has switched {test.node} off, and is switching it on again")
            if test.took_over:
                summarize(f"this host is the manager; {test.node} rejoins as its standby manager")
            _print_next_step(client, test.node, "next, once all volumes are healthy again")


def _ask_visibly(client: Client, request: requests.FenceNode, text: str) -> views.FenceTest:
    with show_progress(text) as show:
        show(0)
        return client.ask(request, views.FenceTest)


def _warn_of_unhealthy_volumes(client: Client, node: NodeId) -> None:
    found = client.ask(requests.ListVolumes(unwell=True, brief=True), views.VolumeList).volumes
    if names := name_some([each.name for each in found]):
        warn(f"these volumes are not healthy, and may be unavailable while {node} is off: {names}")


def _describe(client: Client, test: views.FenceTest) -> Iterator[str]:
    node = test.node
    yield (
        f"The test cuts the power of {node} with {test.agent} (device {test.device}), and restores"
        f" it. Everything on {node} stops without a shutdown."
    )
    attached = client.ask(requests.ListVolumes(head=node, brief=True), views.VolumeList).volumes
    if attached:
        yield f"Volumes attached to {node}: {name_some([each.name for each in attached])}."
    if test.took_over:
        yield f"{node} is the manager, so this host takes over."
