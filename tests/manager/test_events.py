"""Tests that vastskyd(8) lists exactly the existing events and problems, with their severities."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

from vastskyd.manager.derived.health import CRITICAL, Health
from vastskyd.manager.derived.problems import LOST_DISKS, ROUTE_KINDS

TOP = Path(__file__).resolve().parents[2]
PAGE = TOP / "docs/man/vastskyd.8.md"


def told(title: str) -> Iterator[tuple[str, str]]:
    """Yields the kinds in a section of the manual, with their severities."""
    section = PAGE.read_text().partition(f"\n# {title}\n")[2].partition("\n# ")[0]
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
    found = list(told("EVENTS"))
    assert len(found) == len(set(found))
    assert set(found) == set(raised())


# Kinds that contain a state.
STATES = {
    "disk-": {state.value: "error" for state in LOST_DISKS},
    "volume-": {
        health.value: "error" if health in CRITICAL else "warning"
        for health in Health
        if health not in (Health.REDUNDANT, Health.REBUILDING)
    }
    | {"rebuilding": "info"},
}


def made() -> Iterator[tuple[str, str]]:
    """Yields the kinds and severities in the calls that make problems."""
    yield from ((kind, "warning") for kind in ROUTE_KINDS.values())
    manager = TOP / "vastskyd/manager"
    views = (str(each.relative_to(manager)) for each in manager.glob("features/*/views.py"))
    derived = (
        "derived/problems.py",
        "derived/stalls.py",
        "derived/volume_errors.py",
        "features/policies.py",
    )
    for name in (*views, *derived, "record_store.py", "recovery_mode.py"):
        for node in ast.walk(ast.parse((manager / name).read_text())):
            match node:
                case ast.Call(
                    func=ast.Name(id="Problem" | "problem") | ast.Attribute(attr="Problem"),
                    args=args,
                    keywords=keywords,
                ):
                    yield from kinds_in([*args, *(each.value for each in keywords)])
                case ast.Call(func=ast.Name(id="_error"), args=[_, ast.Constant(value=kind), *_]):
                    yield kind, "error"
                case ast.Yield(value=ast.Tuple(elts=elements)) if "backup" in name:
                    yield from kinds_in(elements[:1])


def kinds_in(given: list[ast.expr]) -> Iterator[tuple[str, str]]:
    match given[0]:
        case ast.Constant(value=str(kind)):
            severities = (each.attr.lower() for each in given if isinstance(each, ast.Attribute))
            yield kind, next(severities, "warning")  # those of nodes are all alike
        case ast.JoinedStr(values=[ast.Constant(value=str(start)), *_]):
            yield from ((start + state, severity) for state, severity in STATES[start].items())


def test_documented_problem_kinds_match_the_source() -> None:
    found = list(told("PROBLEMS"))
    assert len(found) == len(set(found))
    assert set(found) == set(made())
