"""Runs the commands on standard input in a simulated cluster, and prints their results as JSON."""

import inspect
import json
import subprocess
import sys
import time
from typing import Any

from click.testing import CliRunner

from vastskyd.cli.main import main
from vastskyd.simulator.live.host import SimulatedHost
from vastskyd.simulator.live.session import Session, open_session

_WAIT_S = 120.0


def _ctl(session: Session, line: str, *, as_json: bool = True) -> dict[str, Any]:
    is_old = "mix_stderr" in inspect.signature(CliRunner).parameters
    options: dict[str, Any] = {"mix_stderr": False} if is_old else {}
    words = line.split() + ["--json-errors"] * as_json
    done = CliRunner(**options).invoke(main, words, "a long password\n", session.environment, False)
    if not as_json:
        return {"text-stderr": done.stderr}
    return {
        "exit": done.exit_code,
        "json": json.loads(done.stdout or "null"),
        "stderr": done.stderr,
    }


def _wait(session: Session, line: str, text: str) -> None:
    deadline_s = time.monotonic() + _WAIT_S
    while text not in (printed := json.dumps(_ctl(session, line))):
        if time.monotonic() > deadline_s:
            sys.exit(f"`{line}` never printed {text}: {printed}")
        time.sleep(0.05)


def _run(session: Session, line: str, *, as_json: bool) -> dict[str, Any]:
    command, _, awaited = line.partition(" until ")
    if awaited:
        _wait(session, command, awaited)
    elif line.startswith("sim "):
        subprocess.run(line.split(), env=session.environment, check=True, stdout=sys.stderr)
    else:
        return _ctl(session, line, as_json=as_json)
    return {}


if __name__ == "__main__":
    # Up to 0.6.0, the simulator has only one manager. An upgraded cluster keeps its two copies.
    options = {"one_manager": True, "auto_copies": False}
    known = inspect.signature(SimulatedHost).parameters
    shape: dict[str, Any] = {name: value for name, value in options.items() if name in known}
    lines = sys.stdin.read().splitlines()
    results: list[dict[str, Any]] = [{} for _ in lines]
    for with_json in (True, False):
        with open_session(speed=5.0, **shape) as running:
            for result, each in zip(results, lines, strict=True):
                result.update(_run(running, each, as_json=with_json))
    print(json.dumps(results))
