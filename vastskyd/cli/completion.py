"""Provides shell completion for the names of volumes, snapshots, disks, nodes and jobs.

It never starts vastskyd, and offers nothing if there is no answer within LIMIT_S.
"""

from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

import click

from vastskyd.cli import connect
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.records import Role
from vastskyd.model.mount_points import MOUNT_OPTIONS
from vastskyd.model.record import Record

LIMIT_S = 1.0
FENCE_AGENTS = Path("/usr/sbin")

Completer = Callable[[click.Context, click.Parameter, str], list[str]]


def _ask[A: Record](request: Record, answer: type[A]) -> A | None:
    return _quietly(lambda client: client.ask(request, answer))


def _quietly[A: Record](ask: Callable[[connect.Client], A]) -> A | None:
    try:
        from vastskyd.cli.client import Client  # noqa: PLC0415 - slow to load

        with Client(timeout_s=LIMIT_S, may_start=False) as client:
            return ask(client)
    except Exception:  # noqa: BLE001 - a traceback would end up in the command line
        return None


def _completer(request: requests.UserRequest, names: Callable[[Any], Iterable[str]]) -> Completer:
    """Returns a completer for the names in the request's answer."""

    def complete(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
        answer = _ask(request, request.ANSWER)
        return _matching(names(answer) if answer else (), ctx, param, incomplete)

    return complete


def _matching(
    names: Iterable[str], ctx: click.Context, param: click.Parameter, incomplete: str
) -> list[str]:
    """Returns the matching names that are not on the command line yet."""
    before = ctx.params.get(param.name or "") or ()
    return [name for name in names if name.startswith(incomplete) and name not in before]


def _volumes(incomplete: str, *, with_snapshots: bool = False) -> tuple[views.VolumeName, ...]:
    prefix = incomplete.partition("@")[0]
    request = requests.ListVolumeNames(
        prefix=prefix, with_snapshots=with_snapshots, limit=requests.PAGE_MAX
    )
    answer = _quietly(lambda client: client.ask(request, views.VolumeNames))
    return answer.volumes if answer else ()


def volume_names(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    return _matching((each.name for each in _volumes(incomplete)), ctx, param, incomplete)


def snapshot_names(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    volumes = _volumes(incomplete, with_snapshots=True)
    names = (f"{each.name}@{snapshot}" for each in volumes for snapshot in each.snapshots)
    return _matching(names, ctx, param, incomplete)


def volume_and_snapshot_names(
    ctx: click.Context, param: click.Parameter, incomplete: str
) -> list[str]:
    """Offers volumes, and a volume's snapshots once the prefix identifies the volume."""
    names = [] if "@" in incomplete else [each.name for each in _volumes(incomplete)]
    if "@" in incomplete or (incomplete and len(names) == 1):
        names += snapshot_names(ctx, param, incomplete)
    return _matching(names, ctx, param, incomplete)


def snapshots_of_argument(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    """Offers the other snapshots of the volume in the command's VOLUME@SNAPSHOT argument."""
    volume, _, chosen = str(ctx.params.get("name") or "").partition("@")
    answer = _ask(requests.ListVolumes(volume=volume), views.VolumeList) if volume else None
    found = [each.name for view in (answer.volumes if answer else ()) for each in view.snapshots]
    return _matching([each for each in found if each != chosen], ctx, param, incomplete)


def share_user_names(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    """Offers the users of the share in the command's SHARE argument."""
    share = ctx.params.get("share")
    answer = _ask(requests.ListShares(share=share), views.ShareList) if share else None
    users = answer.shares[0].users if answer else ()
    return _matching((user.name for user in users), ctx, param, incomplete)


def _store_completer(names: Callable[[views.StoreView], Iterable[str]]) -> Completer:
    """Returns a completer for names within the command's STORE argument."""

    def complete(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
        store = ctx.params.get("store")
        answer = _ask(requests.ListStores(store=store), views.StoreList) if store else None
        return _matching(names(answer.stores[0]) if answer else (), ctx, param, incomplete)

    return complete


def backup_names(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    """Offers only the backups that the manager knows, because listing a target is too slow."""
    names = {name for each in _volumes("") for name in each.last_backups}
    return _matching(sorted(names), ctx, param, incomplete)


def _heads(answer: views.NodeList) -> list[str]:
    return [node.id for node in answer.nodes if Role.HEAD in node.roles]


def unit_names(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    return _matching(_allowed(ctx, lambda node: node.allowed_units), ctx, param, incomplete)


def fence_agents(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    """Offers the agents that are installed on this host. Two devices may use the same one."""
    names = sorted(each.name for each in FENCE_AGENTS.glob("fence_*"))
    return [name for name in names if name.startswith(incomplete)]


def mount_points(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    return _matching(_allowed(ctx, lambda node: node.allowed_mount_points), ctx, param, incomplete)


def mount_options(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    """Completes the last option of a comma-separated list."""
    *given, _ = incomplete.split(",")
    lists = [",".join((*given, each)) for each in MOUNT_OPTIONS if each not in given]
    return _matching(lists, ctx, param, incomplete)


def _allowed(ctx: click.Context, listed_by: Callable[[views.NodeView], Iterable[str]]) -> list[str]:
    """Returns what all heads of the command's volume allow. If it has no heads yet, returns what
    any node allows."""
    name = ctx.params.get("name") or next(iter(ctx.args), "")
    listed = requests.ListVolumes(volume=name, brief=True)
    found = _ask(listed, views.VolumeList) if name else None
    heads = {head for each in found.volumes for head in (each.head, *each.standby)} if found else ()
    answer = _ask(requests.ListNodes(), views.NodeList)
    nodes = answer.nodes if answer else ()
    anywhere = {each for node in nodes for each in listed_by(node)}
    return sorted(anywhere.intersection(*(listed_by(node) for node in nodes if node.id in heads)))


def setting_keys(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    from vastskyd.config.settings import EFFECTS  # noqa: PLC0415 - only this needs it

    tables = dict.fromkeys(key.partition(".")[0] for key in EFFECTS if "." in key)
    return _matching((*EFFECTS, *tables), ctx, param, incomplete)


def disk_names(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    """Offers enrolled disks as NODE:PATH with the kernel's device name. By-id paths, ids and local
    paths are offered only if the prefix requires them."""
    answer = _ask(requests.ListDisks(), views.DiskList)
    disks = [disk for disk in answer.disks if disk.id] if answer else []
    if incomplete.startswith("/"):
        here = _here()
        local = [disk for disk in disks if disk.node == here]
        candidates = [[_short(disk) for disk in local], [disk.path for disk in local]]
    else:
        candidates = [
            [f"{disk.node}:{_short(disk)}" for disk in disks],
            [f"{disk.node}:{disk.path}" for disk in disks],
            [disk.id for disk in disks],
        ]
    return _first_matching(candidates, ctx, param, incomplete)


def _short(disk: views.DiskView) -> str:
    return disk.device or disk.path


def _here() -> str:
    local = _ask(requests.ShowLocal(), views.LocalView)
    return local.node if local else ""


def _first_matching(
    candidates: Iterable[list[str]], ctx: click.Context, param: click.Parameter, incomplete: str
) -> list[str]:
    """Returns the matches from the first list of candidates that has any."""
    found = (_matching(names, ctx, param, incomplete) for names in candidates)
    return next((names for names in found if names), [])


def disks_to_enrol(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    """Offers disks that are not enrolled: local paths, NODE:PATH, or a node followed by a path."""
    before = ctx.params.get(param.name or "") or ()
    node = before[0] if before and not set(":/") & set(before[0]) else ""
    if len(before) > 1 and node:
        return []
    answer = _ask(requests.ListDisks(node=node), views.DiskList)
    if answer is None:
        return []
    free = [disk for disk in answer.disks if not disk.id]
    here = node or _here()
    others = [] if node else [disk for disk in free if disk.node != here]
    local = [disk for disk in free if disk.node == here]

    def names(path: Callable[[views.DiskView], str]) -> list[str]:
        offered = [path(disk) for disk in local]
        if before or ":" in incomplete:
            return offered + [f"{disk.node}:{path(disk)}" for disk in others]
        return node_names(ctx, param, "") + offered

    candidates = (names(path) for path in (_short, lambda disk: disk.path))
    return _first_matching(candidates, ctx, param, incomplete)


share_names = _completer(requests.ListShares(), lambda a: (each.name for each in a.shares))
store_names = _completer(requests.ListStores(), lambda a: (each.name for each in a.stores))
store_key_names = _store_completer(lambda store: (key.name for key in store.keys))
store_set_ids = _store_completer(lambda store: (str(each.id) for each in store.sets))
backup_target_names = _completer(
    requests.ListBackupTargets(), lambda a: (each.name for each in a.targets)
)
policy_names = _completer(requests.ListPolicies(), lambda a: (each.name for each in a.policies))
node_names = _completer(requests.ListNodes(), lambda a: (each.id for each in a.nodes))
head_names = _completer(requests.ListNodes(), _heads)
standby_names = _completer(requests.ListNodes(), lambda a: (*_heads(a), "any"))
class_names = _completer(
    requests.ListDisks(), lambda a: sorted({each.disk_class for each in a.disks} - {""})
)
job_ids = _completer(requests.ListJobs(), lambda a: (each.id for each in a.jobs))
running_job_ids = _completer(requests.ListJobs(running=True), lambda a: (j.id for j in a.jobs))
