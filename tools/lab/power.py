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
from contextlib import contextmanager
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from .guest import Guest
from .host import run_host
from .lab import Lab
from .network import OWN, SUBNETS

AGENT, AGENT_PACKAGE = "fence_redfish", "fence-agents-redfish"
USER = "admin"
_SYSTEMS, _RESET = "/redfish/v1/Systems/", "/Actions/ComputerSystem.Reset"
_PORT = 443

Answer = tuple[HTTPStatus, dict[str, Any]]


class PowerSwitch:
    def __init__(self, guests: Mapping[str, Guest], address: str) -> None:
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
            is_on = self._guests[host].is_running
        actions = {"#ComputerSystem.Reset": {"target": _SYSTEMS + host + _RESET}}
        return HTTPStatus.OK, {"PowerState": "On" if is_on else "Off", "Actions": actions}

    def _reset(self, host: str, body: bytes) -> Answer:
        """Only switches off. The lab's user decides when a host returns."""
        try:
            is_off = json.loads(body) == {"ResetType": "ForceOff"}
        except ValueError:
            is_off = False
        if not is_off:
            return HTTPStatus.BAD_REQUEST, {}
        with self._lock:
            self._guests[host].kill()
        return HTTPStatus.OK, {}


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
def power_switch(lab: Lab, network: str = "A") -> Iterator[PowerSwitch]:
    """Serves the power of a running lab's guests on this network, during the context."""
    address = f"{SUBNETS[network]}.{OWN}"
    lab.segments.reach(network)
    # The handshake is left to the request's thread, because a client may lose power during it.
    listener = _self_signed().wrap_socket(
        lab.segments.new_socket(), server_side=True, do_handshake_on_connect=False
    )
    listener.bind((address, _PORT))
    listener.listen()
    with _Server(listener, PowerSwitch(lab.guests, address)) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server.switch
        finally:
            server.shutdown()
