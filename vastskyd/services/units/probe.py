"""Implements vastsky-probe, which kills a served unit that has stopped answering.

It runs beside every probed service, so it imports only the standard library.
"""

import argparse
import json
import math
import os
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

SERVED = Path("/run/vastsky/served")
INVOCATIONS = Path("/run/systemd/units")
_SYSTEMCTL_TIMEOUT_S = 60


class Service(NamedTuple):
    mount_points: tuple[str, ...] = ()
    is_paused: bool = False


def service_of(unit: str) -> Service:
    """Reads the head's settings for the volume that the unit follows (see ../directory.py)."""
    for path in SERVED.glob("*/applied.json"):
        with suppress(FileNotFoundError):  # another volume has just left
            volume = json.loads(path.read_bytes())["volume"]
            if unit in volume["serving"].get("units", ()):
                followers = filter(None, (each["mount_point"] for each in volume["followers"]))
                paths = (os.readlink(path.with_name("mount")), *followers)
                return Service(paths, volume["serving"].get("paused", False))
    return Service()


def _invocation(unit: str) -> str:
    """Returns an ID that differs for each start of the unit; empty while it does not run."""
    with suppress(OSError):
        return os.readlink(INVOCATIONS / f"invocation:{unit}")
    return ""


def _is_active(unit: str) -> bool:
    """A unit keeps its invocation ID while it stops, and systemd limits that time itself."""
    command = ("systemctl", "show", "--value", "--property=ActiveState", "--", unit)
    with suppress(subprocess.SubprocessError):
        return subprocess.check_output(command, timeout=_SYSTEMCTL_TIMEOUT_S).strip() == b"active"
    return False


def _failure(command: list[str], timeout_s: float) -> str:
    """Runs the command, and returns how it has failed; empty if it has succeeded."""
    try:
        process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, start_new_session=True
        )
    except OSError as error:
        return f"cannot run {command[0]}: {error.strerror}"
    with process:
        try:
            status = process.wait(timeout_s)
        except subprocess.TimeoutExpired:
            os.killpg(process.pid, signal.SIGKILL)
            return f"{command[0]} did not finish within {timeout_s:g} s"
    return f"{command[0]} exited with status {status}" if status else ""


def _await_writes(unit: str) -> None:
    """Blocks while the volumes' writes are paused, which is not the service's fault."""
    for path in service_of(unit).mount_points:
        with suppress(OSError):  # the head reports a broken file system
            directory = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
            try:
                os.utime(directory)
                os.fsync(directory)
            finally:
                os.close(directory)


def _watch_one_run(options: argparse.Namespace) -> None:
    """Returns when the unit has been killed, restarted or paused. A start or a recovery is never
    interrupted, so failures count only after a first answer."""
    unit, run = options.unit, _invocation(options.unit)
    deadline_s, failures = time.monotonic() + options.start_timeout, 0
    while failures < options.failures:
        time.sleep(options.interval)
        if service_of(unit).is_paused:
            return
        failure = _failure(options.command, options.timeout) if run else "it does not run here"
        if failure:
            _await_writes(unit)
        if _invocation(unit) != run or service_of(unit).is_paused:
            return
        if not failure:
            deadline_s, failures = math.inf, 0
        elif deadline_s == math.inf:
            failures = failures + 1 if _is_active(unit) else 0
        elif time.monotonic() >= deadline_s:
            sys.exit(f"{unit} has not answered since its start: {failure}; test the probe by hand")
    sys.stderr.write(f"{unit} does not answer: {failure}; killing it\n")
    command = ("systemctl", "kill", "--signal=KILL", "--", unit)
    subprocess.run(command, check=False, timeout=_SYSTEMCTL_TIMEOUT_S)


def _positive(text: str) -> float:
    with suppress(ValueError):
        if 0 < (number := float(text)) <= 86_400:
            return number
    raise argparse.ArgumentTypeError(f"{text!r} is not a positive number of at most 86400")


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="vastsky-probe",
        description="Run COMMAND repeatedly, and kill UNIT when the command keeps failing.",
        epilog="See vastsky-probe(1).",
    )
    for name, value, default, meaning in (
        ("--interval", "SECONDS", 10, "the pause before each probe"),
        ("--timeout", "SECONDS", 10, "how long a probe may take"),
        ("--failures", "COUNT", 6, "how many consecutive probes must fail"),
        ("--start-timeout", "SECONDS", 600, "how long to wait for the first answer"),
    ):
        described = f"{meaning} (default: {default})"
        parser.add_argument(name, type=_positive, default=default, metavar=value, help=described)
    parser.add_argument("unit", metavar="UNIT", help="a service that follows a volume")
    parser.add_argument("command", metavar="COMMAND...", nargs=argparse.REMAINDER)
    return parser


def main() -> None:
    parser = _parser()
    options = parser.parse_args()
    if not options.unit.endswith(".service"):
        parser.error("UNIT must be the full name of a service, such as my-db.service")
    if not options.command or options.command[0].startswith("-"):
        parser.error("a command must follow UNIT, and options must precede it")
    if os.geteuid():
        parser.error("only root can kill a unit; use runuser to run COMMAND as another user")
    while True:
        _watch_one_run(options)


if __name__ == "__main__":
    main()
