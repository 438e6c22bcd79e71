"""Defines `vastskyctl config show`."""

from pathlib import Path
from typing import TYPE_CHECKING

import click

from vastskyd.cli import notices
from vastskyd.cli.aliases import group
from vastskyd.cli.completion import setting_keys
from vastskyd.cli.options import json_option, option
from vastskyd.cli.output.table import Column, print_table
from vastskyd.cli.output.watch import print_answer
from vastskyd.cli.simulation import refuse_in_simulation
from vastskyd.model.errors import InvalidError, NotFoundError

if TYPE_CHECKING:
    from vastskyd.config.view import ConfigView, SettingView


@group
def config() -> None:
    """Show this host's configuration."""


@config.command()
@click.argument("keys", nargs=-1, metavar="[SETTING|TABLE]...", shell_complete=setting_keys)
@option("--config", "file", type=click.Path(path_type=Path), metavar="FILE",
        help="Read this file and its drop-ins instead of the default configuration.")  # fmt: skip
@json_option
def show(keys: tuple[str, ...], file: Path | None) -> None:
    """Show each setting's value, where it is set, and when a change takes effect.

    A change takes effect after `systemctl reload vastskyd` (reload), after a restart (restart), or
    only when the host joins a cluster (join). The command reads the files directly, so it works
    while vastskyd is stopped.

    \b
    Examples:
      vastskyctl config show
      vastskyctl config show timeouts placement.segment_max

    With --json: ConfigView.
    \f
    Run it as root if the files are not world-readable. vastskyd.toml(5) describes the settings.
    """
    if file is None:
        refuse_in_simulation("config show", "configuration")
    print_answer(lambda: _view(file, keys), _show)


def _view(file: Path | None, keys: tuple[str, ...]) -> "ConfigView":
    from vastskyd.config.files import read  # noqa: PLC0415 - only this command needs it
    from vastskyd.config.settings import DEFAULT_PATH  # noqa: PLC0415
    from vastskyd.config.view import ConfigView, view  # noqa: PLC0415

    reading = read(file or DEFAULT_PATH, needed=file is not None)
    if reading.mistakes:
        raise InvalidError(
            "\n".join(("the configuration has errors:", *map(str, reading.mistakes))),
            hint="correct these lines; `vastskyd --check-config` checks them again",
        )
    for warning in reading.warnings:
        notices.warn(warning)
    everything = view(reading)
    for key in keys:
        if not any(_matches(each, key) for each in everything.settings):
            raise NotFoundError(
                f"there is no setting {key!r}", hint="`vastskyctl config show` lists all settings"
            )
    chosen = (s for s in everything.settings if not keys or any(_matches(s, key) for key in keys))
    return ConfigView(files=everything.files, settings=tuple(chosen))


def _matches(setting: "SettingView", key: str) -> bool:
    return setting.key == key or setting.key.startswith(f"{key}.")


_COLUMNS = (
    Column("SETTING"), Column("VALUE", least=16), Column("FROM", spare=1, least=16),
    Column("EFFECT", spare=2),
)  # fmt: skip


def _show(view: "ConfigView") -> None:
    print_table(_COLUMNS, [_row(setting) for setting in view.settings])


def _row(setting: "SettingView") -> tuple[str, ...]:
    from vastskyd.config.toml_format import written  # noqa: PLC0415 - only this command needs it

    value = "" if setting.value is None else written(setting.value)
    origin = f"{setting.file}:{setting.line}" if setting.file else "default"
    return (setting.key, value, origin, setting.effect)
