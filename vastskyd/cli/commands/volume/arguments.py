"""Defines and looks up the arguments that name volumes, snapshots (VOLUME@SNAPSHOT) and heads."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress

import click

from vastskyd.cli.completion import (
    head_names,
    snapshot_names,
    volume_and_snapshot_names,
    volume_names,
)
from vastskyd.cli.connect import Client, ask_local
from vastskyd.cli.job_wait import run_in_sequence, start_job
from vastskyd.cli.notices import warn
from vastskyd.cli.options import RequestOptions, not_empty, option
from vastskyd.cli.outcome import excused, outcome
from vastskyd.cli.validation import validate
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.keys import load_hint
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import (
    ConflictError,
    ExistsError,
    InvalidError,
    NotFoundError,
    UnreachableError,
)
from vastskyd.model.ids import NodeId


def split_name(name: str) -> tuple[str, str]:
    """Splits a name into volume and snapshot. The snapshot is empty for a plain volume name.

    >>> split_name("data@monday"), split_name("data")
    (('data', 'monday'), ('data', ''))
    """
    volume, _, snapshot = name.partition("@")
    return volume, snapshot


def complete_name[N: (str, tuple[str, ...])](
    ctx: click.Context, param: click.Parameter, value: N
) -> N:
    """Click callback that rejects `data@`, as in data@"$DAY" with an unset variable, so that it
    cannot be mistaken for the volume."""
    for name in (value,) if isinstance(value, str) else value:
        if "@" in name and not all(split_name(name)):
            raise click.BadParameter(f"{name} is incomplete: write VOLUME@SNAPSHOT", ctx, param)
    return not_empty(ctx, param, value)


def _snapshot_name[N: (str, tuple[str, ...])](
    ctx: click.Context, param: click.Parameter, value: N
) -> N:
    """Click callback that requires VOLUME@SNAPSHOT."""
    for name in (value,) if isinstance(value, str) else value:
        if "@" not in name:
            raise click.BadParameter(
                f"write VOLUME@SNAPSHOT; see `vastskyctl snapshot list {name or 'VOLUME'}`",
                ctx, param,
            )  # fmt: skip
    return complete_name(ctx, param, value)


name_argument = click.argument("name", callback=not_empty, shell_complete=volume_names)
names_argument = click.argument(
    "names", nargs=-1, required=True, metavar="NAME...", shell_complete=volume_names
)
any_name_argument = click.argument(
    "name",
    metavar="NAME[@SNAPSHOT]",
    callback=complete_name,
    shell_complete=volume_and_snapshot_names,
)
any_names_argument = click.argument(
    "names", nargs=-1, required=True, metavar="NAME[@SNAPSHOT]...", callback=complete_name,
    shell_complete=volume_and_snapshot_names,
)  # fmt: skip
snapshot_argument = click.argument(
    "name", metavar="VOLUME@SNAPSHOT", callback=_snapshot_name, shell_complete=snapshot_names
)
snapshots_argument = click.argument(
    "names", nargs=-1, required=True, metavar="VOLUME@SNAPSHOT...", callback=_snapshot_name,
    shell_complete=snapshot_names,
)  # fmt: skip
until_argument = click.argument(
    "until",
    metavar="VOLUME[@SNAPSHOT]",
    callback=complete_name,
    shell_complete=volume_and_snapshot_names,
)


def ask_volume(client: Client, name: str) -> views.VolumeView:
    found = client.ask(requests.ListVolumes(volume=name), views.VolumeList).volumes
    if len(found) != 1:
        raise NotFoundError(
            f"there is no volume {name!r}",
            hint="`vastskyctl volume list` shows the cluster's volumes",
        )
    return found[0]


def followers_among(client: Client, names: tuple[str, ...]) -> dict[str, views.VolumeView]:
    """Returns the named volumes whose main volume is named too. The command reports failures."""
    volumes = [name for name in names if "@" not in name]
    found: dict[str, views.VolumeView] = {}
    for name in volumes if len(volumes) > 1 else ():
        with suppress(NotFoundError, UnreachableError):
            request = requests.ListVolumes(volume=name, brief=True)
            for each in client.ask(request, views.VolumeList).volumes:
                found[name] = each
    named = {each.name for each in found.values()}
    return {name: each for name, each in found.items() if each.follows in named}


def covered_snapshots(client: Client, names: tuple[str, ...]) -> list[str]:
    """Returns each VOLUME[@SNAPSHOT] whose main volume is named with the same snapshot."""
    by_snapshot: dict[str, list[str]] = {}
    for volume, snapshot in map(split_name, names):
        by_snapshot.setdefault(snapshot, []).append(volume)
    return [
        f"{volume}@{snapshot}".removesuffix("@")
        for snapshot, volumes in by_snapshot.items()
        for volume in followers_among(client, tuple(volumes))
    ]


def ask_snapshot(client: Client, name: str) -> views.SnapshotView:
    volume, snapshot = split_name(name)
    view = ask_volume(client, volume)
    found = next((each for each in view.snapshots if each.name == snapshot), None)
    if found is None:
        raise NotFoundError(
            f"volume {view.name} has no snapshot {snapshot}",
            hint=f"`vastskyctl snapshot list {view.name}` lists its snapshots",
        )
    return found


HERE = "."
attach_option = option(
    "--attach", metavar="[HEAD]", is_flag=False, flag_value=HERE, callback=not_empty,
    shell_complete=head_names, help="Attach the volume to HEAD, or to this host.",
)  # fmt: skip


@contextmanager
def or_attach(client: Client, name: str, head: str | None, *, dry_run: bool) -> Iterator[None]:
    """Attaches a volume whose creation --if-not-exists skips, unless it has another head."""
    try:
        yield
    except ExistsError as error:
        if not head or error not in outcome().excused:
            raise
        view = ask_volume(client, name)
        request = requests.AttachVolume(volume=name, head=NodeId(head), dry_run=dry_run)
        if view.head not in ("", head):
            if all(user.node != head for user in view.users):
                warn(f"volume {name} stays attached on {view.head}, and has no device on {head}")
        elif dry_run:
            client.ask(request, requests.Done)
        else:
            run_in_sequence(client, [request])
            message = f"only the creation of volume {name}, which exists already"
            raise excused(ExistsError(message)) from None
        raise


def check_reachable(client: Client, head: str | None, creation: requests.ChangeRequest) -> None:
    """Refuses to create a volume that could not be attached."""

    def is_online(node: str) -> bool:
        found = client.ask(requests.ListNodes(node=node), views.NodeList).nodes
        return all(each.state == "online" for each in found)

    if head and not is_online(head):
        validate(client, creation)  # finds an existing volume, and waits for a new manager's hosts
        if not is_online(head):
            message = f"node {head} is unreachable, so the volume was not created"
            raise UnreachableError(message, hint="choose another head, or omit --attach")


def attach_advice(request: requests.AttachVolume) -> str:
    command = f"vastskyctl volume attach {request.volume} {request.head}"
    return f"volume {request.volume} was created, and remains; to attach it: `{command}`"


def create_and_attach(
    client: Client,
    request: requests.CreateVolume | requests.RestoreBackup,
    attach: str | None,
    options: RequestOptions,
) -> None:
    """Runs the job that creates a volume, and attaches that as `attach_option` asks."""
    head = this_head(client) if attach == HERE else NodeId(attach or "")
    if head and getattr(request, "encrypt", False):
        status = client.ask(requests.ShowStatus(brief=True), views.ClusterStatus)
        check_head(client, head, status.key_id)
    elif head:
        check_head(client, head, "")
    if head and isinstance(request, requests.CreateVolume) and request.follow:
        _check_head_of_group(ask_volume(client, request.follow), head)
    then = options.apply(requests.AttachVolume(volume=request.name, head=head), "attach")
    with or_attach(client, request.name, head, dry_run=options.dry_run):
        check_reachable(client, head, options.apply(request))
        if not head or options.dry_run:
            start_job(client, request, options)
        else:
            run_in_sequence(client, (options.apply(request), then), attach_advice(then))


def _check_head_of_group(main: views.VolumeView, head: NodeId) -> None:
    if not main.shared and main.head not in ("", head):
        raise ConflictError(
            f"volume {main.name} is attached on {main.head}, so a follower cannot be on {head}",
            hint=f"omit --attach: the new volume is attached on {main.head} automatically",
        )


def this_head(client: Client) -> NodeId:
    """Returns this host's name. Raises InvalidError if it is not a head."""
    here = ask_local(client)
    if here.node and Role.HEAD not in here.roles:
        nodes = client.ask(requests.ListNodes(), views.NodeList).nodes
        heads = ", ".join(each.id for each in nodes if Role.HEAD in each.roles)
        raise InvalidError(
            f"cannot attach a volume here: this host ({here.node}) does not have the head role",
            hint=f"specify a head: {heads}" if heads else "`vastskyctl node list` shows the roles",
        )
    return NodeId(here.node)


def check_head(client: Client, head: str, key_id: str = "") -> None:
    """Checks a head for a volume that does not exist yet, which a dry run cannot do."""
    for node in client.ask(requests.ListNodes(node=head), views.NodeList).nodes:
        if Role.HEAD not in node.roles:
            raise ConflictError(
                f"{head} does not have the head role", hint="`vastskyctl node list` shows the roles"
            )
        if key_id and node.state == "online" and key_id not in node.key_ids:
            raise ConflictError(f"{head} lacks the volume's key {key_id}", hint=load_hint(head))
