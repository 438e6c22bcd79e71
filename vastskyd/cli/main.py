"""Defines the top-level vastskyctl command, and maps every error to an exit status."""

import io
import os
import sys
from collections.abc import Callable
from typing import Any

import click

from vastskyd import __version__
from vastskyd.cli import exit_codes
from vastskyd.cli.aliases import Group
from vastskyd.cli.lazy_commands import LazyCommands
from vastskyd.cli.notices import append_warnings, print_withheld
from vastskyd.cli.outcome import outcome
from vastskyd.cli.output.text import print_json, say, summarize
from vastskyd.cli.signals import clean_up_on_sigterm
from vastskyd.model.errors import VastskyError
from vastskyd.model.record import Record

_COMMANDS = LazyCommands(
    {
        "status": "status:status",
        "top": "top:top",
        "node": "node:node",
        "disk": "disk:disk",
        "volume": "volume.group:volume",
        "snapshot": "snapshot:snapshot",
        "share": "share.group:share",
        "objects": "objects.group:objects",
        "backup": "backup.group:backup",
        "policy": "policy:policy",
        "job": "job:job",
        "events": "events:events",
        "report": "report:report",
        "config": "config:config",
        "cluster": "cluster.group:cluster",
        "join": "cluster.group:join",
    }
)


class Program(Group):
    """The top-level group. Prints errors as a message and a hint."""

    def main(self, *args: Any, **more: Any) -> Any:
        """Runs a command and exits with its status."""
        _open_streams()
        status: int | None = exit_codes.FAILED
        run: Callable[..., int | None] = super().main
        try:
            with clean_up_on_sigterm():
                status = run(*args, **more, standalone_mode=False)
        except click.ClickException as error:
            status = _print_usage_error(error)
        except click.Abort as aborted:
            status = _print_abort(aborted)
        except OSError as error:  # click handles a closed pipe itself
            say(f"vastskyctl: cannot write the output: {error.strerror}", err=True)
            os.dup2(os.open(os.devnull, os.O_WRONLY), 1)  # Python flushes stdout again at exit
        sys.exit(status or exit_codes.OK)

    def invoke(self, ctx: click.Context) -> Any:
        if isinstance(sys.stdout, io.TextIOWrapper):
            sys.stdout.reconfigure(errors="replace")  # for terminals without UTF-8
        json_errors = "--json-errors" in ctx.args  # a usage error leaves the options unparsed
        as_json = json_errors or "--json" in ctx.args
        try:
            status = super().invoke(ctx)
        except (VastskyError, click.UsageError) as error:
            is_excused = error in outcome().excused
            if is_excused and not as_json:
                summarize(f"skipped: {error.message}")
                append_warnings()
            elif isinstance(error, VastskyError) and not is_excused:
                exit_codes.print_error(error)
            # With plain --json, released scripts may take empty output for a failure.
            if (as_json if is_excused else json_errors) and not outcome().has_json:
                print_json(Record(), one_line=True, changed=False)
            if isinstance(error, click.UsageError):
                print_withheld()
                raise
            ctx.exit(exit_codes.OK if is_excused else exit_codes.exit_code(error))
        except KeyboardInterrupt:
            print_withheld()
            ctx.exit(exit_codes.INTERRUPTED)
        append_warnings()
        return status


def _print_abort(aborted: click.Abort) -> int:
    """Returns the exit status after Ctrl-C or a declined confirmation."""
    if isinstance(aborted.__cause__ or aborted.__context__, KeyboardInterrupt):
        if aborted.__cause__ is None:  # at a prompt: finish its line
            say(err=True)
        return exit_codes.INTERRUPTED
    say("vastskyctl: not confirmed; nothing was changed", err=True)
    return exit_codes.FAILED


def _print_usage_error(error: click.ClickException) -> int:
    text = io.StringIO()
    error.show(text)
    say(text.getvalue().rstrip("\n"), err=True)
    return error.exit_code


def _open_streams() -> None:
    """Opens /dev/null for each standard stream that the caller closed. Otherwise the next file
    that is opened gets the stream's number, and messages are written into it."""
    for name, mode in (("stdin", "r"), ("stdout", "w"), ("stderr", "w")):
        if getattr(sys, name) is None:
            setattr(sys, name, open(os.devnull, mode, encoding="utf-8"))  # noqa: SIM115


@click.group(
    cls=Program,
    commands=_COMMANDS,
    context_settings={
        "help_option_names": ["-h", "--help"],
        "max_content_width": 100,
        "token_normalize_func": lambda word: word.replace("replicas", "copies"),
    },
    epilog=exit_codes.HELP,
)
@click.option("--no-ask-password", is_flag=True, help="Never prompt for a polkit password.")
@click.version_option(__version__, prog_name="vastskyctl")
def main(no_ask_password: bool) -> None:
    """Manage a Vastsky cluster from any of its nodes.

    vastskyctl talks to the vastskyd on this host, and waits for each change to complete. Every
    command accepts --help and --json.

    \b
    Getting started:
      vastskyctl cluster init --name demo --address 192.0.2.10
      vastskyctl cluster token
      vastskyctl join TOKEN --address 192.0.2.11   (on each other host)
      vastskyctl disk enrol store1:/dev/sdb
      vastskyctl volume create data 100G
      vastskyctl volume attach data head1          (head1 gets /dev/vastsky/data)
    """
