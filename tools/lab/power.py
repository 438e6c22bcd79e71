"""Lets fence agents in the guests switch the guests' power, like management controllers.

It serves the part of Redfish that Debian's `fence_redfish` uses, only within the lab's network.
"""

from __future__ import annotations

import base64
import json
import secrets
import socket
import ssl
import tempfile
import threading
from collections.abc import Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import contextmanager
from enum import Enum, auto
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from .guest import Guest
from .host import LabError, run_host
from .lab import Lab
from .network import OWN, SUBNETS

AGENT, AGENT_PACKAGE = "fence_redfish", "fence-agents-redfish"
USER = "admin"
_SYSTEMS, _RESET = "/redfish/v1/Systems/", "/Actions/ComputerSystem.Reset"
_PORT = 443

Answer = tuple[HTTPStatus, dict[str, Any]]


class PowerOn(Enum):
    """What a request to switch a guest on does."""

    REFUSE = auto()
    RECORD = auto()
    """The guest is reported as on, but stays off until `PowerSwitch.boot`."""
    BOOT = auto()


class PowerSwitch:
    def __init__(
        self, guests: Mapping[str, Guest], address: str, power_on: PowerOn = PowerOn.REFUSE
    ) -> None:
        self.power_on = power_on
        self.requests: list[tuple[str, str]] = []
        """The host and the ResetType of each accepted request."""
        self._switched_on: set[str] = set()
        self._boots: dict[str, Future[None]] = {}
        self._booter = ThreadPoolExecutor()
        self._guests = guests
        self._address = address
        self._password = secrets.token_hex(12)
        self._lock = threading.Lock()

    def agent_options(self, host: str) -> dict[str, str]:
        """Returns the options with which AGENT controls this host."""
        return {
            "ip": self._address,
            "username": USER,
            "password": self._password,
            "ssl_insecure": "1",
            "systems_uri": _SYSTEMS + host,
        }

    def is_switched_on(self, host: str) -> bool:
        """Returns whether an agent has switched this host on, and `boot` has not yet returned."""
        return host in self._switched_on

    def boot(self, host: str) -> None:
        """Boots a host that an agent has switched on, or waits for the boot that it has started."""
        with self._lock:
            if host not in self._switched_on:
                raise LabError(f"no agent has switched {host} on")
            booting = self._start_boot(host)
        try:
            booting.result()
        finally:
            with self._lock:
                if self._boots.get(host) is booting:
                    self._forget(host)

    def close(self) -> None:
        self._booter.shutdown()

    def answer(self, method: str, path: str, authorization: str, body: bytes) -> Answer:
        login = base64.b64encode(f"{USER}:{self._password}".encode()).decode()
        if authorization != f"Basic {login}":
            return HTTPStatus.UNAUTHORIZED, {}
        host = path.removeprefix(_SYSTEMS).removesuffix(_RESET)
        if host not in self._guests or (method == "POST") != path.endswith(_RESET):
            return HTTPStatus.NOT_FOUND, {}
        return self._reset(host, body) if method == "POST" else self._read(host)

    def _read(self, host: str) -> Answer:
        with self._lock:  # a guest that is being killed is not off yet
            has_booted = host in self._boots and self._boots[host].done()
            is_starting = host in self._switched_on and not has_booted
            is_on = is_starting or self._guests[host].is_running
        actions = {"#ComputerSystem.Reset": {"target": _SYSTEMS + host + _RESET}}
        return HTTPStatus.OK, {"PowerState": "On" if is_on else "Off", "Actions": actions}

    def _reset(self, host: str, body: bytes) -> Answer:
        try:
            request = json.loads(body)
        except ValueError:
            request = None
        if request == {"ResetType": "ForceOff"}:
            self._switch_off(host)
        elif request == {"ResetType": "On"} and self.power_on is not PowerOn.REFUSE:
            self._switch_on(host)
        else:
            return HTTPStatus.BAD_REQUEST, {}
        self.requests.append((host, request["ResetType"]))
        return HTTPStatus.OK, {}

    def _switch_off(self, host: str) -> None:
        if booting := self._boots.get(host):
            wait([booting])  # a guest cannot be killed while another thread starts it
        with self._lock:
            self._guests[host].kill()
            self._forget(host)

    def _switch_on(self, host: str) -> None:
        with self._lock:
            if not self._guests[host].is_running:
                if (earlier := self._boots.get(host)) and earlier.done():
                    self._forget(host)
                self._switched_on.add(host)
                if self.power_on is PowerOn.BOOT:
                    self._start_boot(host)

    def _start_boot(self, host: str) -> Future[None]:
        if host not in self._boots:
            self._boots[host] = self._booter.submit(self._guests[host].power_on)
        return self._boots[host]

    def _forget(self, host: str) -> None:
        self._switched_on.discard(host)
        self._boots.pop(host, None)


class _Server(ThreadingHTTPServer):
    def __init__(self, listener: socket.socket, switch: PowerSwitch) -> None:
        super().__init__(listener.getsockname(), _Handler, bind_and_activate=False)
        self.socket.close()
        self.socket, self.switch = listener, switch


class _Handler(BaseHTTPRequestHandler):
    server: _Server
    timeout = 30
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        authorization = self.headers.get("Authorization", "")
        status, document = self.server.switch.answer(self.command, self.path, authorization, body)
        text = json.dumps(document).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    def do_POST(self) -> None:
        self.do_GET()

    def log_message(self, *_: object) -> None:
        """Keeps the requests out of standard error."""


def _self_signed() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    with tempfile.TemporaryDirectory() as folder:
        key, certificate = f"{folder}/key.pem", f"{folder}/certificate.pem"
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
        run_host([*request.split(), "-subj", "/CN=lab", "-keyout", key, "-out", certificate])
        context.load_cert_chain(certificate, key)
    return context


@contextmanager
def power_switch(
    lab: Lab, network: str = "A", power_on: PowerOn = PowerOn.REFUSE
) -> Iterator[PowerSwitch]:
    """Serves the power of a running lab's guests on this network, during the context."""
    address = f"{SUBNETS[network]}.{OWN}"
    lab.segments.reach(network)
    listener, switch = lab.segments.new_socket(), PowerSwitch(lab.guests, address, power_on)
    listener.bind((address, _PORT))
    listener.listen()
    with serving(listener, switch):
        yield switch


@contextmanager
def serving(listener: socket.socket, switch: PowerSwitch) -> Iterator[None]:
    """Answers Redfish requests on a listening socket, during the context."""
    # The handshake is left to the request's thread, because a client may lose power during it.
    secured = _self_signed().wrap_socket(listener, server_side=True, do_handshake_on_connect=False)
    with _Server(secured, switch) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()
            switch.close()
