"""Serves the page in a real Cockpit: a private bus with vastskyd's D-Bus service, and a web server
on 127.0.0.1 whose session needs no login. It does not use or change the host's configuration."""

import base64
import contextlib
import http.client
import os
import shutil
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from vastskyd.cli.simulation import VARIABLE
from vastskyd.dbus.backend import Cluster
from vastskyd.model.errors import FailedError, NotFoundError
from vastskyd.simulator.live.bus import private_bus
from vastskyd.simulator.live.service import Service

TOP = Path(__file__).resolve().parents[2]
PAGE = "/cockpit/@localhost/vastsky/index.html"
START_S = 60
_VASTSKYCTL = f"""#!/bin/sh
cd "{TOP}" && exec "{sys.executable}" -c 'from vastskyd.cli.start import main; main()' "$@"
"""


class Stage(NamedTuple):
    """`url` is Cockpit's address, `service` the D-Bus service."""

    url: str
    service: Service
    web_server: subprocess.Popen[bytes]


def find_cockpit() -> tuple[str, str]:
    """Returns the paths of cockpit-ws and cockpit-bridge, or raises NotFoundError."""
    server = shutil.which("cockpit-ws", path="/usr/lib/cockpit:/usr/libexec")
    bridge = shutil.which("cockpit-bridge")
    if server is None or bridge is None:
        raise NotFoundError(
            f"{'cockpit-ws' if server is None else 'cockpit-bridge'} is missing",
            hint="apt install cockpit-ws cockpit-bridge cockpit-system",
        )
    return server, bridge


@contextlib.contextmanager
def stage(
    cluster: Cluster,
    folder: Path,
    port: int = 0,
    installed: Path | None = None,
    trusted: frozenset[int] | None = None,
) -> Iterator[Stage]:
    """Runs Cockpit with the page of this source tree or with the `installed` one, and keeps
    its files in `folder`. `trusted` is as in vastskyd.dbus.server.serve."""
    pages = folder / "data/cockpit/vastsky"
    pages.parent.mkdir(parents=True)
    if installed is None:
        _link_pages(pages)
    else:
        pages.symlink_to(installed)
    port = port or _free_port()
    with (
        private_bus(folder) as address,
        Service(cluster, address, trusted).running() as service,
        _web_server(folder, address, port) as web_server,
    ):
        yield Stage(f"http://127.0.0.1:{port}", service, web_server)


@contextlib.contextmanager
def _web_server(folder: Path, bus: str, port: int) -> Iterator[subprocess.Popen[bytes]]:
    program, bridge = find_cockpit()
    for name in ("home", "run", "config", "bin"):
        (folder / name).mkdir()
    # For the support bundle, which must not describe this machine.
    (folder / "vastskyd.log").touch()
    (folder / "bin/vastskyctl").write_text(_VASTSKYCTL)
    (folder / "bin/vastskyctl").chmod(0o755)
    environment = {
        "PATH": f"{folder / 'bin'}:{os.environ.get('PATH', '/usr/bin:/bin')}",
        VARIABLE: str(folder),
        "LANG": "C.UTF-8",
        "HOME": str(folder / "home"),
        "XDG_DATA_HOME": str(folder / "data"),
        "XDG_RUNTIME_DIR": str(folder / "run"),
        "XDG_CONFIG_HOME": str(folder / "config"),
        "XDG_CONFIG_DIRS": str(folder / "config"),
        # The bridge would start an ssh-agent and a session bus that outlive it.
        "SSH_AUTH_SOCK": str(folder / "no-agent"),
        "DBUS_SESSION_BUS_ADDRESS": bus,
        "DBUS_SYSTEM_BUS_ADDRESS": bus,
    }
    command = (
        program, "--no-tls", "--address=127.0.0.1", f"--port={port}", f"--local-session={bridge}",
    )  # fmt: skip
    with (folder / "cockpit.log").open("w") as log:
        process = subprocess.Popen(command, env=environment, stdout=log, stderr=log)
        try:
            _wait_for(port, process, folder / "cockpit.log")
            yield process
        finally:
            process.terminate()
            process.wait(START_S)


def _link_pages(folder: Path) -> None:
    """Creates the page's directory from symbolic links, so that a reload shows edited files."""
    folder.mkdir()
    for file in (TOP / "cockpit").iterdir():
        (folder / file.name).symlink_to(file)
    for catalogue in sorted((TOP / "po/cockpit").glob("*.po")):
        script = folder / f"po.{catalogue.stem}.js"
        subprocess.run([sys.executable, TOP / "packaging/po2js.py", catalogue, script], check=True)


def _free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


def _wait_for(port: int, process: "subprocess.Popen[bytes]", log: Path) -> None:
    deadline_s = time.monotonic() + START_S
    while time.monotonic() < deadline_s and process.poll() is None:
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=START_S)
        with contextlib.suppress(ConnectionError), contextlib.closing(connection):
            connection.request("GET", "/ping")
            connection.getresponse().read()
            return
        time.sleep(0.02)
    raise FailedError(f"Cockpit did not start:\n{log.read_text()}")


@contextlib.contextmanager
def keep_session_open(url: str) -> Iterator[None]:
    """Keeps the session open during the context: cockpit-ws ends it 15 s after its last page."""
    host, port = url.removeprefix("http://").split(":")
    with socket.create_connection((host, int(port))) as websocket:
        key = base64.b64encode(os.urandom(16)).decode()
        websocket.sendall(
            f"GET /cockpit/socket HTTP/1.1\r\nHost: {host}:{port}\r\nOrigin: {url}\r\n"
            "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
            f"Sec-WebSocket-Protocol: cockpit1\r\nSec-WebSocket-Key: {key}\r\n\r\n".encode()
        )
        reader = threading.Thread(target=_drain, args=(websocket,), name="session")
        reader.start()
        try:
            yield
        finally:
            with contextlib.suppress(OSError):  # Ctrl-C stops cockpit-ws too
                websocket.shutdown(socket.SHUT_RDWR)
            reader.join(START_S)


def _drain(websocket: socket.socket) -> None:
    """Discards incoming data, which would otherwise fill the socket's buffer."""
    with contextlib.suppress(OSError):
        while websocket.recv(65536):
            pass
