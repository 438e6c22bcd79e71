"""Defines the options and arguments that the backup commands share."""

from collections.abc import Callable
from contextlib import suppress
from typing import Any

import click

from vastskyd.cli.completion import backup_target_names, volume_names
from vastskyd.cli.connect import Client
from vastskyd.cli.options import not_empty, option
from vastskyd.model.api import requests, views
from vastskyd.model.errors import NotFoundError, VastskyError


def target_option[F: Callable[..., Any]](name: str, default_text: str) -> Callable[[F], F]:
    """Declares --to or --from, which can both be spelled --target."""
    return option(
        name, "target", old_name="--target", metavar="TARGET", callback=not_empty,
        shell_complete=backup_target_names, help="The backup target.", default_text=default_text,
    )  # fmt: skip


to_option = target_option("--to", "the volume's or the cluster's only target")
from_option = target_option("--from", "the cluster's only target")
label_option = option(
    "--label", "labels", multiple=True, metavar="LABEL", selects=True,
    help="Also select the volumes that now have this label. If repeated, they must have all.",
)  # fmt: skip


def selected(client: Client, names: tuple[str, ...], labels: tuple[str, ...]) -> dict[str, bool]:
    """Returns the volumes with these names or labels, and whether each is the index of a store.
    A store stands for its index and then its sets, unless a volume has its name."""
    if not (names or labels):
        raise click.UsageError("name a volume or an object store, or use --label")
    found: dict[str, bool] = {}
    for name in names:
        found |= _parts(client, name) or {name: found.get(name, False)}
    if labels:
        volumes = client.ask(requests.ListVolumes(labels=labels, brief=True), views.VolumeList)
        if not volumes.volumes:
            raise NotFoundError(f"no volume has the label {' and '.join(labels)}")
        usable = (each.name for each in volumes.volumes if each.can_be_backed_up())
        found |= {name: False for name in usable if name not in found}
    return dict(sorted(found.items(), key=lambda each: not each[1]))


def _parts(client: Client, name: str) -> dict[str, bool]:
    with suppress(VastskyError):  # the request for the name reports it
        try:
            client.ask(requests.ListVolumes(volume=name), views.VolumeList)
        except NotFoundError:
            for store in client.ask(requests.ListStores(store=name), views.StoreList).stores:
                return {each.volume: not each.id for each in (store.index, *store.sets)}
    return {}


def backup_name[N: (str, tuple[str, ...], str | None)](
    ctx: click.Context, param: click.Parameter, value: N
) -> N:
    """Click callback that rejects `data@`, as in data@"$TIME" with an unset variable, so that it
    cannot be mistaken for the latest backup."""
    for name in (value,) if isinstance(value, str) else value or ():
        if name.startswith("@") or name.endswith("@"):
            raise click.BadParameter(f"{name} is incomplete: write VOLUME@TIME", ctx, param)
    return not_empty(ctx, param, value)


def _volume_name[N: (str, tuple[str, ...], str | None)](
    ctx: click.Context, param: click.Parameter, value: N
) -> N:
    """Click callback that rejects the name of a snapshot or backup."""
    for name in (value,) if isinstance(value, str) else value or ():
        if "@" in name:
            raise click.BadParameter(f"{name} is not a volume: omit the @ and the rest", ctx, param)
    return not_empty(ctx, param, value)


def volumes_argument[F: Callable[..., Any]](*, required: bool = True) -> Callable[[F], F]:
    return click.argument(
        "volumes", nargs=-1, required=required, metavar="VOLUME..." if required else "[VOLUME]...",
        callback=_volume_name, shell_complete=volume_names,
    )  # fmt: skip


def volume_argument[F: Callable[..., Any]](*, required: bool = True) -> Callable[[F], F]:
    return click.argument(
        "volume", required=required, callback=_volume_name, shell_complete=volume_names
    )
