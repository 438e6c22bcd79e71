"""Runs a gateway in a thread, for blocking clients."""

import asyncio
import contextlib
import datetime
import hashlib
import http.client
import ipaddress
import re
import socket
import ssl
import threading
from pathlib import Path

import boto3
import pytest
from aiohttp import web
from botocore.auth import S3SigV4Auth, SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from vastskyd.objects.config import AccessKey, StoreOptions
from vastskyd.objects.gateway import open_store
from vastskyd.objects.s3.server import create_server

KEY = AccessKey("tester", "secret/of+the/tester")
PART_BYTES_MIN = 1024
WAIT_S = 60


def write_certificate(path: Path) -> None:
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name.from_rfc4514_string("CN=gateway")
    now, day = datetime.datetime.now(datetime.UTC), datetime.timedelta(days=1)
    address = x509.IPAddress(ipaddress.ip_address("127.0.0.1"))
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), 1, now - day, now + day)
        .add_extension(x509.SubjectAlternativeName([address]), critical=False)
        .sign(key, hashes.SHA256())
    )
    pem, plain = serialization.Encoding.PEM, serialization.NoEncryption()
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, plain)
    path.write_bytes(certificate.public_bytes(pem) + private)


class Gateway:
    """Listens on loopback with and without TLS, because clients use aws-chunked on only one."""

    session = None

    def __init__(self, directory: Path, limits=None, index_url=None):
        self.directory = directory / "store"
        self.directory.mkdir()
        self.certificate = directory / "gateway.pem"
        write_certificate(self.certificate)
        self.keys = {KEY.id: KEY}
        self._limits = limits
        self._index_url = index_url
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._services = contextlib.AsyncExitStack()
        self._clients = contextlib.ExitStack()

    def __enter__(self):
        self._thread.start()
        self.run(self._start())
        return self

    def __exit__(self, *_):
        self._clients.close()
        self.run(self._services.aclose())
        self.run(self._loop.shutdown_asyncgens())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    async def _start(self):
        options = StoreOptions(
            directory=self.directory, index_url=self._index_url, part_bytes_min=PART_BYTES_MIN
        )
        self.store = await self._services.enter_async_context(open_store(options))
        self.server = create_server(self.store, self.keys.get, self._limits)
        runner = web.ServerRunner(self.server, shutdown_timeout=1)
        await runner.setup()
        self._services.push_async_callback(runner.cleanup)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.certificate)
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=context).start()
        self.port, self.tls_port = (port for _, port in runner.addresses)

    def run(self, coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result(WAIT_S)

    def url(self, tls=False):
        return f"https://127.0.0.1:{self.tls_port}" if tls else f"http://127.0.0.1:{self.port}"

    def client(self, key=KEY, tls=False, **config):
        Gateway.session = Gateway.session or boto3.Session()  # loads the service model once
        self.keys.setdefault(key.id, key)
        client = Gateway.session.client(
            "s3",
            "us-east-1",
            endpoint_url=self.url(tls),
            aws_access_key_id=key.id,
            aws_secret_access_key=key.secret,
            verify=str(self.certificate),
            config=Config(retries={"total_max_attempts": 1}, proxies={}, **config),
        )
        return self._clients.enter_context(contextlib.closing(client))

    def connect(self):
        return socket.create_connection(("127.0.0.1", self.port), timeout=WAIT_S)

    def head(self, method, target, headers=None, body=b"", key=KEY) -> bytes:
        """Returns a request line and headers, signed by botocore unless `key` is None."""
        defaults = {"Host": f"127.0.0.1:{self.port}", "Content-Length": str(len(body))}
        if key:
            defaults["x-amz-content-sha256"] = hashlib.sha256(body).hexdigest()
        present = {name: value for name, value in (defaults | (headers or {})).items() if value}
        request = AWSRequest(method, self.url() + target, present)
        if key:
            _KeepsPayloadHash(Credentials(key.id, key.secret), "s3", "any").add_auth(request)
        lines = [f"{method} {target} HTTP/1.1", *map(": ".join, request.headers.items()), "", ""]
        return "\r\n".join(lines).encode()

    def send(self, data: bytes, method="GET"):
        with self.connect() as connection:
            connection.sendall(data)
            return Response(connection, method)

    def request(self, method, target, headers=None, body=b"", key=KEY):
        return self.send(self.head(method, target, headers, body, key) + body, method)


class _KeepsPayloadHash(S3SigV4Auth):
    _modify_request_before_signing = SigV4Auth._modify_request_before_signing


class Response:
    def __init__(self, connection, method="GET"):
        with http.client.HTTPResponse(connection, method=method) as response:
            response.begin()
            self.status, self.headers, self.body = (
                response.status,
                response.headers,
                response.read(),
            )
        code = re.search(rb"<Error><Code>(\w+)</Code>", self.body)
        self.outcome = self.status, code and code[1].decode()


@contextlib.contextmanager
def refused(status, code=None):
    with pytest.raises(ClientError) as caught:
        yield
    response = caught.value.response
    outcome = response["ResponseMetadata"]["HTTPStatusCode"], response["Error"]["Code"]
    assert outcome == (status, code or str(status))
