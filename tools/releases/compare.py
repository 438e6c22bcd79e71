"""Compares the exit codes, JSON and standard error of commands.txt with the previous release."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from tools.releases import history
from vastskyd.model.protocol.previous_release import RELEASE

# Only the types of these are compared: wording, times, random values, the choice among disks, and
# the job of a scheduled backup, which starts shortly after the command.
_VARYING = re.compile(
    r"\.(message|hint|reason|\w+_note|version|number|token|secret|key_id|ca_certificate"
    r"|(time|read|started|ended|created|made|verified|next|last_\w+|\w*expires)_s"
    r"|takes_bytes|backups\.job|sets\.hosts|legs\.(node|disk_path|offset_bytes))$"
)
_GENERATED = re.compile(r"[0-9a-f]{16,}|\d{8}-\d{6}")


class Accepted(NamedTuple):
    members: str
    subject: str
    wrong_result: str = ""


class Command(NamedTuple):
    line: str
    accepted: list[Accepted]


def commands() -> list[Command]:
    found: list[Command] = []
    for line in Path(__file__).with_name("commands.txt").read_text().splitlines():
        if line.startswith(" "):
            found[-1].accepted.append(Accepted(*line.strip().split(" | ")))
        elif line and not line.startswith("#"):
            found.append(Command(line, []))
    return found


def differences(old: Any, new: Any, path: str = "") -> Iterator[tuple[str, str]]:
    """Yields the path and a description of each lost or changed member. New ones are compatible."""
    if isinstance(old, dict) and isinstance(new, dict):
        for key in sorted(old.keys() - {"warnings", "changed_settings"}):
            if key in new:
                yield from differences(old[key], new[key], f"{path}.{key}")
            else:
                yield f"{path}.{key}", "is missing"
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for before, after in zip(old, new, strict=True):
            yield from differences(before, after, path)
    elif _comparable(old, path) != _comparable(new, path):
        yield path, f"{old!r:.200} is now {new!r:.200}"


def _comparable(value: object, path: str) -> object:
    if _VARYING.search(path):
        return type(value)
    return type(value), _GENERATED.sub("ID", value) if isinstance(value, str) else value


def problems(command: Command, old: Any, new: Any) -> Iterator[str]:
    """Yields the differences that are not accepted, and the accepted ones that did not occur."""
    if old.get("exit") == new.get("exit"):
        found = dict(differences(old.get("json"), new.get("json")))
        for stream in ("stderr", "text-stderr"):
            if new.get(stream) and not (old.get(stream) or old["exit"]):
                found["stderr"] = f"was empty, and is now {new[stream]!r:.200}"
    else:
        found = {"exit": f"{old['exit']} is now {new['exit']}"}
    accepted = {path for each in command.accepted for path in each.members.split()}
    for path in sorted(found.keys() ^ accepted):
        yield f"{command.line}: {path} {found.get(path, 'is listed, but has not changed')}"


def compare() -> str:
    """Returns a summary, or raises ReleaseError."""
    script = commands()
    lines = "\n".join(each.line for each in script).encode()
    old, new = (
        json.loads(history.run_in_tree(tree, "-m", "samples.commands", stdin=lines))
        for tree in (history.source_tree(RELEASE), history.ROOT)
    )
    if found := [p for each in zip(script, old, new, strict=True) for p in problems(*each)]:
        advice = "restore these results; only wrong ones may change, as commands.txt explains"
        raise history.ReleaseError("\n".join([*found, advice]))
    return f"{sum(map(bool, old))} commands match {RELEASE}, apart from the documented changes"
