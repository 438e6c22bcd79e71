"""Defines `vastskyctl volume snapshot` and `volume rollback`, the older forms of the snapshot
commands."""

import click

from vastskyd.cli.commands import snapshot as commands
from vastskyd.cli.completion import volume_names
from vastskyd.cli.connect import connect
from vastskyd.cli.options import RequestOptions, job_options
from vastskyd.model.errors import NotFoundError


def _subcommand_hint(name: str) -> str:
    """Returns a hint if the volume name is a subcommand of `vastskyctl snapshot`, such as list."""
    command = commands.snapshot.command_name(name.partition("@")[0])
    if command not in commands.snapshot.commands:
        return ""
    words = f"vastskyctl snapshot {command}"
    return f"did you mean `{words}`?"


def _names(ctx: click.Context, param: click.Parameter, value: tuple[str, ...]) -> tuple[str, ...]:
    """Click callback that joins the two words VOLUME SNAPSHOT into VOLUME@SNAPSHOT."""
    plain = [each for each in value if "@" not in each]
    if len(value) == len(plain) == 2:
        value = ("@".join(value),)
    elif len(value) > 1 and plain:
        usage = "for several volumes, write each as VOLUME@SNAPSHOT"
        raise click.BadParameter(_subcommand_hint(value[0]) or usage, ctx, param)
    for each in value:
        if not all(each.split("@", 1)):
            raise click.BadParameter("names must not be empty", ctx, param)
    return value


@click.command()
@click.argument("names", nargs=-1, required=True, callback=_names, shell_complete=volume_names,
                metavar="VOLUME [SNAPSHOT] | VOLUME@SNAPSHOT...")  # fmt: skip
@job_options
def snapshot(names: tuple[str, ...], options: RequestOptions) -> None:
    """Create a snapshot; prefer `snapshot create`.

    Unlike there, two plain words are a volume and a snapshot name, not two volumes.

    \b
    Example:
      vastskyctl volume snapshot data monday

    With --json: Job; JobList for several volumes.
    """
    with connect() as client:
        try:
            commands.create_all(client, names, options)
        except NotFoundError as error:  # only now: a volume may really be named "list"
            hint = _subcommand_hint(names[0]) if len(names) == 1 else ""
            raise NotFoundError(error.message, hint=hint or error.hint) from None


rollback = click.Command(
    "rollback",
    callback=commands.rollback.callback,
    params=commands.rollback.params,
    help="""Roll a volume back to a snapshot; prefer `snapshot rollback`.

    \b
    Example:
      vastskyctl volume rollback data@monday

    With --json: VolumeView.
    """,
)
