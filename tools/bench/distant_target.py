"""Serves a folder on loopback with as much of restic's REST protocol as a restore needs, and delays
each request."""

import json
import re
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import pairwise
from pathlib import Path


class DistantTarget(ThreadingHTTPServer):
    request_queue_size = 64

    def __init__(self, folder: Path, latency_s: float) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.folder, self.latency_s = folder.resolve(), latency_s
        self.url = f"rest:http://127.0.0.1:{self.server_port}"
        self.arrivals_s: list[float] = []

    def delays(self) -> float:
        """Returns the number of delays in sequence: overlapping ones count once."""
        gaps_s = (after - before for before, after in pairwise(sorted(self.arrivals_s)))
        return bool(self.arrivals_s) + sum(min(each / self.latency_s, 1) for each in gaps_s)


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: DistantTarget

    def handle(self) -> None:
        with suppress(ConnectionError):
            super().handle()

    def log_message(self, *_: object) -> None:
        pass

    def do_GET(self) -> None:
        self.server.arrivals_s.append(time.monotonic())
        time.sleep(self.server.latency_s)
        name = re.sub(r"/data/(..)", r"/data/\1/\1", self.path)
        path = (self.server.folder / name.lstrip("/")).resolve()
        is_allowed = self.command in ("GET", "HEAD") or path.parent.name == "locks"
        if not (is_allowed and path.is_relative_to(self.server.folder)):
            self.send_error(403)
        elif self.command == "POST":
            path.write_bytes(self.rfile.read(int(self.headers["Content-Length"])))
            self._begin(200, 0)
        elif not path.exists():
            self._begin(404, 0)
        elif self.command == "DELETE":
            path.unlink()
            self._begin(200, 0)
        elif path.is_dir():
            files = [{"name": each.name, "size": each.stat().st_size} for each in path.iterdir()]
            self._begin(200, len(listing := json.dumps(files).encode()))
            self.wfile.write(listing)
        else:
            self._send_file(path)

    do_HEAD = do_POST = do_DELETE = do_GET  # noqa: N815

    def _send_file(self, path: Path) -> None:
        first, last = self.headers.get("Range", "0-").removeprefix("bytes=").split("-")
        length = (int(last) + 1 if last else path.stat().st_size) - int(first)
        self._begin(206 if "Range" in self.headers else 200, length)
        if self.command == "GET":
            with path.open("rb") as file:
                self.connection.sendfile(file, int(first), length)

    def _begin(self, status: int, length: int) -> None:
        self.send_response(status)
        self.send_header("Content-Type", "application/vnd.x.restic.rest.v2")
        self.send_header("Content-Length", str(length))
        self.end_headers()


@contextmanager
def distant_target(folder: Path, latency_s: float) -> Iterator[DistantTarget]:
    with DistantTarget(folder, latency_s) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        try:
            yield server
        finally:
            server.shutdown()
