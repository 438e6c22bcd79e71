"""Calls etcd through its JSON gateway, over a Unix socket.

The gateway is part of etcd ("Why gRPC gateway" in its documentation). Keys and values are base64,
and 64-bit integers are strings.
"""

import base64
import http.client
import json
import socket
import time
from collections.abc import Iterator
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final

from vastskyd.model.errors import ConflictError, UnreachableError
from vastskyd.ports.shared_records import SharedLimits

_DOWN_HINT: Final = "see `systemctl status vastsky-etcd` and `journalctl -u vastsky-etcd` there"
_SLOW_HINT: Final = (
    "a majority of the managers must run vastsky-etcd.service and reach each other; if their CPUs"
    " or system disks are slow, raise timeouts.dead_after_s on each, and restart vastskyd on one"
    " at a time"
)
# Statuses that mean that etcd rejected the request, so a retry would not help.
_REFUSED: Final = (
    HTTPStatus.BAD_REQUEST,
    HTTPStatus.NOT_FOUND,
    HTTPStatus.CONFLICT,
    HTTPStatus.PRECONDITION_FAILED,
    HTTPStatus.TOO_MANY_REQUESTS,
)

Json = dict[str, Any]


class _UnixConnection(http.client.HTTPConnection):
    def __init__(self, path: Path, timeout_s: float) -> None:
        super().__init__("etcd", timeout=timeout_s)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(self.timeout)
        self.sock.connect(str(self._path))


class Gateway:
    """An etcd client. It is thread-safe, because each call opens its own connection."""

    def __init__(self, path: Path, limits: SharedLimits | None = None) -> None:
        self.limits = limits or SharedLimits()
        self._path = path
        self._last: dict[str, tuple[float, float]] = {}

    def call(self, method: str, body: Json, timeout_s: float = 0.0) -> Json:
        """Returns the answer. Raises UnreachableError if there is none, and ConflictError if etcd
        refuses the request. `timeout_s` can only extend the usual limit."""
        began_s = time.monotonic()
        sent_s, ended_s = self._last.get(method, (0.0, 0.0))
        timeout_s = max(timeout_s, self.limits.timeout_after(ended_s - sent_s, began_s - ended_s))
        connection = _UnixConnection(self._path, timeout_s)
        try:
            connection.request("POST", f"/v3/{method}", json.dumps(body))
            response = connection.getresponse()
            answer: Json = json.loads(response.read())
        except TimeoutError as error:
            message = f"etcd did not answer within {timeout_s:.0f} s"
            raise UnreachableError(message, hint=_SLOW_HINT) from error
        except (FileNotFoundError, ConnectionError) as error:
            raise UnreachableError("etcd is not running", hint=_DOWN_HINT) from error
        except (OSError, http.client.HTTPException, ValueError) as error:
            raise UnreachableError(f"etcd cannot be used: {error}", hint=_DOWN_HINT) from error
        finally:
            connection.close()
            self._last[method] = began_s, time.monotonic()
        if response.status == HTTPStatus.OK:
            return answer
        message = f"etcd: {answer.get('message') or answer.get('error')}"
        if message.endswith("unhealthy cluster"):  # usual between two changes of the membership
            message = "etcd waits until all its members have been connected for 5 s"
        if response.status in _REFUSED:
            raise ConflictError(message)
        raise UnreachableError(message, hint=_SLOW_HINT)

    def watch(self, request: Json, silent_s: float) -> Iterator[Json]:
        """Yields the responses of a watch until none has arrived for `silent_s`. Raises
        UnreachableError if the connection closes."""
        connection = _UnixConnection(self._path, silent_s)
        try:
            connection.request("POST", "/v3/watch", json.dumps({"create_request": request}))
            response = connection.getresponse()
            while line := response.readline():
                yield json.loads(line)["result"]
        except TimeoutError:
            return
        except (OSError, http.client.HTTPException, ValueError, KeyError) as error:
            raise UnreachableError(f"etcd watch failed: {error or type(error).__name__}") from error
        finally:
            connection.close()
        raise UnreachableError("etcd closed the watch")


def encoded(value: str | bytes) -> str:
    content = value.encode() if isinstance(value, str) else value
    return base64.b64encode(content).decode("ascii")


def decoded(value: str) -> bytes:
    return base64.b64decode(value)
