"""Reads the options of a fence device, in the format of a fence agent's standard input.

An error names the line and never quotes it, because it may contain a password.
"""

import re
import sys

from vastskyd.cli.notices import note
from vastskyd.cli.secrets import STDIN, read_text
from vastskyd.model.cluster.pairs import FenceDevice, check_devices
from vastskyd.model.errors import InvalidError


def read_device(agent: str, file: str) -> FenceDevice:
    check_devices((FenceDevice(agent=agent),))
    if file == STDIN and sys.stdin.isatty():
        note(f"enter the options of {agent} as name=value lines, and then press Ctrl-D")
    text = read_text(file, "list of fence options")
    return parse_device(agent, text, "standard input" if file == STDIN else file)


def parse_device(agent: str, text: str, source: str) -> FenceDevice:
    options: dict[str, str] = {}
    numbers: dict[str, int] = {}
    for number, line in enumerate(map(str.strip, text.split("\n")), 1):
        if not line or line.startswith("#"):
            continue
        try:
            name, value = _parse_line(line)
            first = numbers.setdefault(name.replace("-", "_"), number)  # the same to an agent
            if first != number:
                raise InvalidError(f"it repeats the option of line {first}", hint="remove one")
            options[name] = value
            check_devices((FenceDevice(agent=agent, options=options),))
        except InvalidError as error:
            raise InvalidError(
                f"{source}, line {number}: {error.message}", hint=error.hint
            ) from None
    return FenceDevice(agent=agent, options=options)


def _parse_line(line: str) -> tuple[str, str]:
    """Like an agent, removes one pair of double quotes."""
    name, equals, value = map(str.strip, line.partition("="))
    if not equals:
        raise InvalidError(
            "expected name=value", hint="write one option per line, as in `ip=192.0.2.7`"
        )
    if len(value) > 1 and value[0] == value[-1] == '"':
        return name, value[1:-1]
    if len(value) > 1 and value[0] == value[-1] == "'":
        raise InvalidError(
            "an agent would take the single quotes for a part of the value",
            hint="remove them; if they belong to the value, put double quotes around them",
        )
    if re.search(r"\s[A-Za-z][\w-]*=", value):
        raise InvalidError(
            "it seems to have several options",
            hint="write each option on its own line, or put the value in double quotes",
        )
    if re.search(r"\s#", value):
        raise InvalidError(
            "a # after a space could begin a comment, or be part of the value",
            hint="put a comment on its own line, or the value in double quotes",
        )
    return name, value
