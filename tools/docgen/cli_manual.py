"""Generates the COMMANDS and OPTIONS sections of vastskyctl(1) from the commands' help.

In a command's docstring, the text after a form feed appears in the manual page only.
"""

import inspect
import re
from collections.abc import Iterator
from pathlib import Path

import click

from tools.docgen.markdown import escaped, item, paragraph
from vastskyd.cli.commands.volume.delete import delete
from vastskyd.cli.commands.volume.group import create
from vastskyd.cli.main import main
from vastskyd.cli.output.watch import watch_options

MANUAL_PAGE = Path(__file__).resolve().parents[2] / "docs/man/vastskyctl.1.md"
_JSON_MARK = "With --json: "
_INLINE = re.compile(
    r"`(?P<code>[^`]+)`|(?P<option>(?<![\w-])--[a-z][a-z-]*)|(?P<page>[\w.-]+)(?=\(\d\))"
)


def _options(command: click.Command) -> list[click.Option]:
    return [each for each in command.params if isinstance(each, click.Option)]


def _common_options() -> dict[tuple[str, str | None], click.Option]:
    """Returns the options that are documented once, in OPTIONS, by name and description."""
    names = (
        "--json",
        "--dry-run",
        "--idempotency-key",
        "--no-wait",
        "--if-not-exists",
        "--if-exists",
    )
    options = [each for each in (*_options(create), *_options(delete)) if each.opts[0] in names]
    options += _options(click.command()(watch_options(lambda: None)))
    return {(each.opts[0], each.help): each for each in options}


def commands(group: click.Group = main, prefix: str = "") -> dict[str, click.Command]:
    """Returns all commands by their full names, such as "volume create"."""
    found: dict[str, click.Command] = {}
    names = group.commands if group is main else sorted(group.commands)
    for name in names:
        command = group.commands[name]
        if isinstance(command, click.Group):
            found |= commands(command, f"{prefix}{name} ")
        else:
            found[prefix + name] = command
    return found


def json_output(command: click.Command) -> str:
    """Returns the description of the command's JSON output; empty if it has no --json."""
    found = (text for text in _paragraphs(command) if text.startswith(_JSON_MARK))
    return " ".join(next(found, "").removeprefix(_JSON_MARK).split())


def with_commands(page: str) -> str:
    """Returns the page with its COMMANDS and OPTIONS sections regenerated."""
    before = page.partition("\n# COMMANDS\n")[0]
    after = page.partition("\n# OPTIONS\n")[2].partition("\n# ")[2]
    parts = ["# COMMANDS"]
    for name, command in commands().items():
        parts += _command(name, command)
    parts += ["# OPTIONS", "These options have the same meaning for every command that has them."]
    parts += map(_option, _common_options().values())
    parts += [item(r"**-h**, **\-\-help**", "Show the command's options and examples.")]
    parts += ["These options precede the command.", *map(_option, _options(main))]
    return "\n".join((before, "\n\n".join(parts), f"\n# {after}"))


def _paragraphs(command: click.Command) -> list[str]:
    return inspect.cleandoc(command.help or "").replace("\f", "").split("\n\n")


def _command(name: str, command: click.Command) -> Iterator[str]:
    common = _common_options()
    shared = [each for each in _options(command) if (each.opts[0], each.help) in common]
    context = click.Context(command)
    usage = escaped(" ".join(command.collect_usage_pieces(context)))
    yield f"### {name}"
    yield f"**{name}** " + re.sub(r"[A-Z]+", r"*\g<0>*", usage)
    for text in _paragraphs(command):
        if not text.startswith(("\b", _JSON_MARK)):
            yield paragraph(_marked_up(text))
    yield from (_option(each) for each in _options(command) if each not in shared)
    if shared:
        names = ", ".join(each.opts[0] for each in shared)
        yield paragraph(_marked_up(f"Common options: {names}. JSON output: {json_output(command)}"))
    for text in _paragraphs(command):
        if text.startswith("\b"):
            title, *examples = text.splitlines()[1:]
            yield title
            yield "\n".join(f"    {line.strip()}" for line in examples)


def _option(option: click.Option) -> str:
    old_name = getattr(option, "old_name", "")
    term = ", ".join(f"**{escaped(name)}**" for name in option.opts if name != old_name)
    if isinstance(option.type, click.Choice):
        term += " " + "|".join(f"*{value}*" for value in option.type.choices)
    elif not option.is_flag:
        term += f" *{escaped(option.metavar or '')}*"
    text = re.sub(r"\[default: (.+)\]", r"Default: \1.", option.help or "")
    if isinstance(option.type, click.IntRange):
        text += f" Range: {option.type.min} to {option.type.max}."
    if option.show_default:
        text += f" Default: {option.default}."
    if old_name:
        text += f" Alias: {old_name}."
    return item(term, _marked_up(text))


def _marked_up(text: str) -> str:
    """Converts help text to Markdown, with literals, options and manual pages in bold."""
    text = " ".join(text.split())
    parts, position = [], 0
    for found in _INLINE.finditer(text):
        literal = found["code"] or found["option"] or found["page"]
        parts += [escaped(text[position : found.start()]), f"**{escaped(literal)}**"]
        position = found.end()
    return "".join((*parts, escaped(text[position:])))
