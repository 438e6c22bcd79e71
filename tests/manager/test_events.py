"""Tests that vastskyd(8) lists exactly the existing events, with their severities."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
PAGE = TOP / "docs/man/vastskyd.8.md"


def told() -> Iterator[tuple[str, str]]:
    """Yields the kinds of event in the manual, with their severities."""
    section = PAGE.read_text().partition("\n# EVENTS\n")[2].partition("\n# ")[0]
    for line in re.findall(r"^\*\*.*$", section, re.M):
        waiting = []
        for kind, severity in re.findall(r"\*\*([a-z-]+)\*\*(?: \(([a-z]+)\))?", line):
            waiting.append(kind)
            if severity:
                yield from ((each, severity) for each in waiting)
                waiting = []


def raised() -> Iterator[tuple[str, str]]:
    for module in (TOP / "vastskyd").rglob("*.py"):
        source = module.read_text()
        if not any(call in source for call in (".event(", "_set(", "set_cluster(", "add_leg(")):
            continue  # parsing all modules takes seconds
        tree = ast.parse(source)
        for node in ast.walk(tree):
            match node:
                case ast.Call(func=ast.Attribute(attr="event"), args=[severity, kind, *_]):
                    words = [each for each in ast.walk(kind) if isinstance(each, ast.Constant)]
                    for name in severities(tree, severity):
                        yield from ((str(each.value), name) for each in words)
                case ast.Call(func=ast.Name(id="_set"), args=[_, _, ast.Constant(value=kind), _]):
                    yield kind, "info"
                case ast.Call(func=ast.Name(id="set_cluster"), args=[_, kind, _]):
                    yield ast.literal_eval(kind), "info"
                case ast.Call(func=ast.Name(id="add_leg"), keywords=[event, *_]):
                    yield ast.literal_eval(event.value), "info"


def severities(tree: ast.Module, value: ast.expr) -> list[str]:
    """Returns the possible values of an expression, or of a variable that the module assigns."""
    source = ast.unparse(value)
    if constant := re.fullmatch(r"Severity\.(\w+)", source):
        return [constant[1].lower()]
    assigned = [
        ast.unparse(node.value)
        for node in ast.walk(tree)
        if isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == source
    ]
    found = re.findall(r"Severity\.(\w+)", " ".join([source, *assigned]))
    return [name.lower() for name in found]


def test_documented_event_kinds_match_the_source() -> None:
    found = list(told())
    assert len(found) == len(set(found))
    assert set(found) == set(raised()), f"list the events in {PAGE}"
