"""Sets up a simulated cluster, its private bus, and the environment of its clients."""

import contextlib
import logging
import os
import shlex
import sys
import tempfile
from collections.abc import Iterator
from logging.handlers import RotatingFileHandler
from pathlib import Path
from typing import Any, NamedTuple

import vastskyd
from vastskyd.cli.simulation import VARIABLE
from vastskyd.model.errors import DeniedError
from vastskyd.model.units import MIB
from vastskyd.simulator.live import control, hardware
from vastskyd.simulator.live.bus import private_bus
from vastskyd.simulator.live.host import SimulatedHost
from vastskyd.simulator.live.service import Service
from vastskyd.simulator.loop import HOST

# vastskyctl is included because the one in PATH may be missing, or of another release.
_PROGRAMS = {"vastskyctl": "vastskyd.cli.start", "sim": control.__name__}


class Session(NamedTuple):
    host: SimulatedHost
    directory: Path
    environment: dict[str, str]


@contextlib.contextmanager
def open_session(speed: float = 1.0, **host_options: Any) -> Iterator[Session]:
    """Runs a cluster during the context. All its files are in a private temporary directory."""
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="vastsky-sim-")))
        _write_programs(directory / "bin")
        address = stack.enter_context(private_bus(directory))
        stack.enter_context(_logging_to(directory / "vastskyd.log"))
        host = stack.enter_context(SimulatedHost(speed=speed, **host_options).running())
        service = stack.enter_context(Service(host, address).running())

        async def execute(words: list[str]) -> str:
            return str(await host.apply(lambda cluster: hardware.execute(cluster, words)))

        server = service.call(control.listen(directory, execute))
        stack.callback(lambda: service.call(control.close(server)))
        environment = os.environ | {
            VARIABLE: str(directory),
            "DBUS_SYSTEM_BUS_ADDRESS": address,
            "PATH": f"{directory / 'bin'}:{os.environ.get('PATH', os.defpath)}",
        }
        yield Session(host, directory, environment)


def _write_programs(directory: Path) -> None:
    directory.mkdir()
    modules = str(Path(vastskyd.__file__).parents[1])  # the RPMs use a private directory
    commands = {"python3": shlex.quote(sys.executable)}  # for the manual's examples
    for name, module in _PROGRAMS.items():
        code = f"import sys; sys.path.insert(0, {modules!r}); from {module} import main; main()"
        commands[name] = shlex.join((sys.executable, "-P", "-c", code))
    for name, command in commands.items():
        program = directory / name
        program.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
        program.chmod(0o700)
        if not os.access(program, os.X_OK):
            raise DeniedError(
                f"programs in {tempfile.gettempdir()} cannot be executed",
                hint="set TMPDIR to a directory that is not mounted with noexec",
            )


@contextlib.contextmanager
def _logging_to(path: Path) -> Iterator[None]:
    handler = RotatingFileHandler(path, maxBytes=MIB, backupCount=1)
    handler.setFormatter(logging.Formatter("%(asctime)s %(host)s %(levelname)s %(message)s"))
    handler.addFilter(_add_host)
    root = logging.getLogger()
    level = root.level
    root.setLevel(logging.INFO)
    root.addHandler(handler)
    try:
        yield
    finally:
        root.removeHandler(handler)
        root.setLevel(level)
        handler.close()


def _add_host(record: logging.LogRecord) -> bool:
    record.host = HOST.get("-")
    return True
