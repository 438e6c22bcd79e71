"""Defines the options and arguments that the backup commands share."""

from collections.abc import Callable
from typing import Any, TypeVar

import click

from vastskyd.cli.completion import backup_target_names, volume_names
from vastskyd.cli.options import not_empty, option

F = TypeVar("F", bound=Callable[..., Any])
N = TypeVar("N", str, tuple[str, ...], str | None)


def target_option(name: str, default_text: str) -> Callable[[F], F]:
    """Declares --to or --from, which can both be spelled --target."""
    return option(
        name, "target", old_name="--target", metavar="TARGET", callback=not_empty,
        shell_complete=backup_target_names, help="The backup target.", default_text=default_text,
    )  # fmt: skip


to_option = target_option("--to", "the volume's or the cluster's only target")
from_option = target_option("--from", "the cluster's only target")


def backup_name(ctx: click.Context, param: click.Parameter, value: N) -> N:
    """Click callback that rejects `data@`, as in data@"$TIME" with an unset variable, so that it
    cannot be mistaken for the latest backup."""
    for name in (value,) if isinstance(value, str) else value or ():
        if name.startswith("@") or name.endswith("@"):
            raise click.BadParameter(f"{name} is incomplete: write VOLUME@TIME", ctx, param)
    return not_empty(ctx, param, value)


def _volume_name(ctx: click.Context, param: click.Parameter, value: N) -> N:
    """Click callback that rejects the name of a snapshot or backup."""
    for name in (value,) if isinstance(value, str) else value or ():
        if "@" in name:
            raise click.BadParameter(f"{name} is not a volume: omit the @ and the rest", ctx, param)
    return not_empty(ctx, param, value)


def volumes_argument(*, required: bool = True) -> Callable[[F], F]:
    return click.argument(
        "volumes", nargs=-1, required=required, metavar="VOLUME..." if required else "[VOLUME]...",
        callback=_volume_name, shell_complete=volume_names,
    )  # fmt: skip


def volume_argument(*, required: bool = True) -> Callable[[F], F]:
    return click.argument(
        "volume", required=required, callback=_volume_name, shell_complete=volume_names
    )
