"""vastsky-objects as a user runs it."""

import http.client
import json
import os
import re
import shlex
import signal
import socket
import sqlite3
import subprocess
import sys
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from botocore.credentials import SharedCredentialProvider

from tests.free_port import free_port
from tests.objects.program.process import PROGRAM, key_of, refusal, run, start
from tests.requirements import require_program
from tests.waiting import HANG_LIMIT_S, block_until, has_exited

DATA = os.urandom(100_000)
KEY = ("tester", "a-test-secret")
KEY_TABLE = f'[[key]]\nid = "{KEY[0]}"\nsecret = "{KEY[1]}"\n'
TLS_FILES = {"ca": "ca.pem", "cert": "gateway.pem", "key": "gateway.key"}


def is_refused(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) != 0


def begin_upload(gateway, s3) -> socket.socket:
    """Returns a connection whose handler is waiting for four bytes."""
    url = s3.generate_presigned_url("put_object", {"Bucket": "bucket", "Key": "late"})
    connection = socket.create_connection(("127.0.0.1", gateway.port), HANG_LIMIT_S)
    connection.sendall(
        f"PUT {url.removeprefix(gateway.url)} HTTP/1.1\r\nHost: 127.0.0.1:{gateway.port}\r\n"
        "Content-Length: 4\r\nExpect: 100-continue\r\n\r\n".encode()
    )
    assert connection.recv(100).startswith(b"HTTP/1.1 100")
    return connection


def create_certificates(directory: Path) -> None:
    """Runs the guide's commands."""
    require_program("openssl", "openssl")
    guide = (Path(__file__).parents[3] / "docs/guide/objects.md").read_text()
    script = re.search(r"new='openssl.*?(?=```)", guide, re.S)[0].rstrip()
    script += " -addext subjectAltName=IP:127.0.0.1"
    subprocess.run(["sh", "-ec", script], cwd=directory, check=True, capture_output=True)


def test_first_start_shutdown_and_restart(tmp_path):
    directory = tmp_path / "new" / "my objects"
    with start(directory, "--workers", 2) as gateway:
        credentials = directory / "credentials"
        assert credentials.stat().st_mode & 0o777 == 0o600
        loaded = SharedCredentialProvider(str(credentials)).load()
        key = loaded.access_key, loaded.secret_key
        with gateway.client(key) as s3:
            s3.create_bucket(Bucket="bucket")
            s3.put_object(Bucket="bucket", Key="k", Body=DATA)
            with begin_upload(gateway, s3) as upload:
                gateway.process.terminate()
                assert gateway.notifications.recv(100) == b"STOPPING=1"
                block_until(lambda: is_refused(gateway.port))
                upload.sendall(b"late")
                assert upload.recv(100).startswith(b"HTTP/1.1 200")
        status, output, errors = gateway.finish()
        assert (status, errors) == (0, "")
        assert f"export AWS_SHARED_CREDENTIALS_FILE={shlex.quote(str(credentials))}\n" in output
        assert key[1] not in output
    with start(directory) as gateway, gateway.client(key) as s3:
        assert s3.get_object(Bucket="bucket", Key="k")["Body"].read() == DATA
        assert s3.get_object(Bucket="bucket", Key="late")["Body"].read() == b"late"
        (worker,) = gateway.workers()
    block_until(lambda: has_exited(worker), "the worker exits with its killed supervisor")


@pytest.mark.long
def test_directory_and_port_in_use_are_refused(tmp_path):
    with start(tmp_path / "a", "--workers", 2) as gateway:
        assert "is in use by another vastsky-objects" in refusal(tmp_path / "a")
        taken = f"127.0.0.1:{gateway.port}"
        message = refusal(tmp_path / "b", "--workers", 2, "--listen", taken)
        assert f"{taken}: the port is in use; choose another address with --listen" in message


@pytest.mark.long
def test_unusable_directories_are_refused(tmp_path):
    (tmp_path / "file").touch()
    assert "Not a directory" in refusal(tmp_path / "file" / "below")
    assert "is not a mount point" in refusal(tmp_path / "empty", "--require-mount")
    assert not list((tmp_path / "empty").iterdir())
    (tmp_path / "empty").chmod(0o500)
    no_override = ("setpriv", "--bounding-set=-dac_override") if os.geteuid() == 0 else ()
    assert "is not writable" in refusal(tmp_path / "empty", program=(*no_override, *PROGRAM))
    with start(tmp_path / "newer"):
        pass
    with closing(sqlite3.connect(tmp_path / "newer" / "index.sqlite")) as index, index:
        index.execute("UPDATE store SET schema_version = 999")
    assert "schema version 999" in refusal(tmp_path / "newer", "--workers", 2)


def test_missing_library_is_named(tmp_path):
    code = (
        "import sys; sys.modules['aiohttp'] = None;"
        "from vastskyd.objects.program.main import main; main()"
    )
    message = refusal(tmp_path / "new", program=(sys.executable, "-c", code))
    assert "aiohttp" in message
    assert "pip install 'vastskyd[objects]'" in message
    assert not (tmp_path / "new").exists()


@pytest.mark.long
def test_failed_worker_stops_the_gateway(tmp_path):
    with start(tmp_path, "--workers", 2) as gateway:
        first, second = gateway.workers()
        os.kill(first, signal.SIGKILL)
        status, _, errors = gateway.finish()
        assert (status, errors) == (1, f"Error: worker process {first} exited with signal 9\n")
        assert has_exited(second)


@pytest.mark.long
def test_second_signal_does_not_wait_for_requests(tmp_path):
    with start(tmp_path) as gateway, gateway.client(key_of(tmp_path)) as s3:
        s3.create_bucket(Bucket="bucket")
        with begin_upload(gateway, s3):
            gateway.process.send_signal(signal.SIGINT)
            block_until(lambda: is_refused(gateway.port))
            gateway.process.send_signal(signal.SIGINT)
            assert gateway.process.wait(25) == 0


@pytest.mark.long
def test_tls_and_spread_share_a_bucket(tmp_path):
    create_certificates(tmp_path)
    tls = ("--tls-cert", tmp_path / "gateway.pem", "--tls-key")
    assert "not a PEM certificate and its key" in refusal(tmp_path / "d", *tls, tmp_path / "ca.key")
    spread = "--spread-bucket media --spread-allow 127.0.0.1 --spread-rpc 127.0.0.1:0 --spread-http"
    port = free_port()
    options = (*tls, tmp_path / "gateway.key", *spread.split(), f"127.0.0.1:{port}")
    with (
        start(tmp_path / "d", *options) as gateway,
        gateway.client(key_of(tmp_path / "d"), verify=str(tmp_path / "ca.pem")) as s3,
        closing(http.client.HTTPConnection("127.0.0.1", port)) as plain,
    ):
        assert gateway.url.startswith("https://")
        plain.request("PUT", "/data/k?format=tsv&attrs=color%09red%0Aodd%09%0D%ff", DATA)
        assert plain.getresponse().status == 202
        found = s3.get_object(Bucket="media", Key="k")
        assert (found["Body"].read(), found["Metadata"]["color"]) == (DATA, "red")


@pytest.mark.long
def test_gateways_share_a_store_and_drain_a_set(tmp_path, postgres):
    create_certificates(tmp_path)
    ports = {number: free_port() for number in (1, 2)}
    config = tmp_path / "objects.toml"
    sets = "".join(f'[[set]]\nid = {n}\nurl = "https://127.0.0.1:{ports[n]}"\n' for n in ports)
    config.write_text(KEY_TABLE + sets)
    shared = ("--index", postgres.new_database(), "--config", config)
    tls = [f"--set-{name}={tmp_path / file}" for name, file in TLS_FILES.items()]

    def status():
        found = json.loads(run("--status", "--json", *shared).stdout)["sets"]
        return [(each["state"], each["files"]) for each in found]

    with ExitStack() as stack:
        holders = [
            stack.enter_context(
                start(tmp_path / str(n), *shared, *tls, "--workers=2", f"--set-id={n}", listen)
            )
            for n in ports
            for listen in [f"--set-listen=127.0.0.1:{ports[n]}"]
        ]
        assert not (tmp_path / "1" / "credentials").exists()
        s3 = stack.enter_context(stack.enter_context(start(*shared, *tls)).client(KEY))
        s3.create_bucket(Bucket="bucket")
        for key in "abcd":
            s3.put_object(Bucket="bucket", Key=key, Body=DATA)
        assert status() == [("active", 2), ("active", 2)]
        config.write_text(KEY_TABLE + sets + "draining = true\n")
        block_until(lambda: status() == [("active", 4), ("drained", 0)])
        holders[1].process.terminate()
        assert holders[1].finish()[0] == 0
        for key in "abcd":
            assert s3.get_object(Bucket="bucket", Key=key)["Body"].read() == DATA
