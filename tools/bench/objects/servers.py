"""Starts each server on an empty directory, on loopback, with durable writes."""

import json
import os
import re
import socket
import ssl
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from tests.objects.certificates import create_tls
from tools.bench.objects.load import BUCKET, KEY_ID, LIMIT_S, REGION, SECRET, Signer
from vastskyd.objects.config import TlsFiles

Command = Sequence[str | Path]


def _proc_file(pid: int, name: str) -> str:
    """PostgreSQL's autovacuum workers can exit at any time."""
    with suppress(FileNotFoundError, ProcessLookupError):
        return Path(f"/proc/{pid}/{name}").read_text()
    return ""


def _with_children(pids: Sequence[int]) -> list[int]:
    children = " ".join(_proc_file(pid, f"task/{pid}/children") for pid in pids)
    return [*pids, *map(int, children.split())]


def cpu_s(pids: Sequence[int]) -> float:
    """Returns the CPU time of the processes and their children. Ticks would be too coarse for a
    server with many processes, so they count only for children that have exited."""
    total_s = 0.0
    for pid in _with_children(pids):
        ticks = _proc_file(pid, "stat").rpartition(")")[2].split()[13:15]
        total_s += sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")
        with suppress(OSError):
            total_s += time.clock_gettime(~pid << 3 | 2)  # as from clock_getcpuclockid(3)
    return total_s


class Server(NamedTuple):
    signer: Signer
    pid: int
    start_s: float
    """From the start of the process to the first successful PUT."""
    more_pids: tuple[int, ...] = ()

    def cpu_s(self) -> float:
        return cpu_s((self.pid, *self.more_pids))

    def peak_mib(self) -> float:
        """Returns the peak resident memory of the largest process."""
        pids = _with_children((self.pid, *self.more_pids))
        texts = "".join(_proc_file(pid, "status") for pid in pids)
        return max(map(int, re.findall(r"VmHWM:\s*(\d+)", texts))) / 1024


def _free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        held = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [each.getsockname()[1] for each in held]


@contextmanager
def _running(
    command: Command,
    directory: Path,
    port: int,
    set_up: Callable[[Signer], object],
    tls: TlsFiles | None = None,
) -> Iterator[Server]:
    log = directory.with_suffix(".log")
    signer = Signer(port, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT) if tls else None)
    if tls and signer.tls:
        signer.tls.load_verify_locations(tls.ca)
    started_s = time.monotonic()
    # No proxy, cloud credentials or personal configuration must reach the servers.
    environment = {name: os.environ[name] for name in ("PATH", "PYTHONPATH") if name in os.environ}
    environment |= {"HOME": str(directory), "AWS_EC2_METADATA_DISABLED": "true", "RUST_LOG": "warn"}
    with log.open("w") as output:
        process = subprocess.Popen(
            command,
            cwd=directory,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
        )

    def retry(action: Callable[[], object]) -> None:
        while True:
            try:
                action()
            except (OSError, subprocess.CalledProcessError) as error:
                if process.poll() is not None or time.monotonic() > started_s + LIMIT_S:
                    output = log.read_text()[-2000:]
                    raise SystemExit(f"{command[0]} did not start: {error}\n{output}") from error
                time.sleep(0.02)
            else:
                return

    try:
        retry(lambda: socket.create_connection(("127.0.0.1", port)).close())
        retry(lambda: set_up(signer))
        retry(lambda: signer.request("PUT", f"/{BUCKET}/first", b"first"))
        yield Server(signer, process.pid, time.monotonic() - started_s)
    finally:
        process.kill()
        process.wait()


def _create_bucket(signer: Signer) -> None:
    with suppress(ConnectionError):
        signer.request("HEAD", f"/{BUCKET}")
        return
    signer.request("PUT", f"/{BUCKET}")


@contextmanager
def vastsky(directory: Path, options: Command = (), *, tls: bool = False) -> Iterator[Server]:
    if files := create_tls(directory / "tls") if tls else None:
        options = (*options, "--tls-cert", files.certificate, "--tls-key", files.key)
    (port,) = _free_ports(1)
    credentials = directory / "credentials"
    credentials.touch(0o600)
    credentials.write_text(
        f"[default]\naws_access_key_id = {KEY_ID}\naws_secret_access_key = {SECRET}\n"
    )
    program = (sys.executable, "-m", "vastskyd.objects.program")
    command = (*program, directory, "--listen", f"127.0.0.1:{port}", *options)
    with _running(command, directory, port, _create_bucket, files) as server:
        yield server


@contextmanager
def garage(program: str, directory: Path) -> Iterator[Server]:
    """Compression is off, because the data is random."""
    port, rpc_port = _free_ports(2)
    config = directory / "garage.toml"
    config.write_text(f"""\
metadata_dir = "meta"
data_dir = "data"
metadata_fsync = true
data_fsync = true
db_engine = "lmdb"
replication_factor = 1
compression_level = "none"
rpc_bind_addr = "127.0.0.1:{rpc_port}"
rpc_public_addr = "127.0.0.1:{rpc_port}"
rpc_secret = "{SECRET}"
[s3_api]
s3_region = "{REGION}"
api_bind_addr = "127.0.0.1:{port}"
""")

    def admin(*words: str) -> str:
        command: Command = (program, "-c", config, *words)
        done = subprocess.run(
            command, cwd=directory, capture_output=True, text=True, check=True, timeout=LIMIT_S
        )
        return done.stdout

    def set_up(_: Signer) -> None:
        node = admin("node", "id", "-q").partition("@")[0]
        admin("layout", "assign", "-z", "a", "-c", "100G", node)
        admin("layout", "apply", "--version", "1")
        admin("key", "import", "--yes", KEY_ID, SECRET)
        admin("bucket", "create", BUCKET)
        admin("bucket", "allow", "--read", "--write", BUCKET, "--key", KEY_ID)

    with _running((program, "-c", config, "server"), directory, port, set_up) as server:
        yield server


@contextmanager
def seaweedfs(
    program: str, directory: Path, *, durable: bool = True, tls: bool = False
) -> Iterator[Server]:
    """In SeaweedFS 4.18, S3 uploads ignore the `fsync` setting, and the filer's default database
    never syncs. So the file system makes the writes to its directory synchronous."""
    data = directory / "data"
    data.mkdir()
    if durable and subprocess.run(("chattr", "+S", data), check=False).returncode:
        raise SystemExit("SeaweedFS needs a file system with `chattr +S`; see --directory")
    identity = {
        "name": "bench",
        "credentials": [{"accessKey": KEY_ID, "secretKey": SECRET}],
        "actions": ["Admin", "Read", "Write", "List"],
    }
    (directory / "s3.json").write_text(json.dumps({"identities": [identity]}))
    services = ("s3", "master", "volume", "filer")
    names = [f"{each}.port{kind}" for each in services for kind in ("", ".grpc")]
    ports = _free_ports(len(names))
    files = create_tls(directory / "tls") if tls else None
    command = (
        *(program, "server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", f"-dir={data}"),
        *("-master.telemetry=false", "-master.peers=none", "-volume.max=100"),
        *("-s3", "-s3.config=s3.json", "-s3.port.iceberg=0"),
        *("-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"),
        *((f"-s3.cert.file={files.certificate}", f"-s3.key.file={files.key}") if files else ()),
        *(f"-{name}={port}" for name, port in zip(names, ports, strict=True)),
    )
    try:
        with _running(command, directory, ports[0], _create_bucket, files) as server:
            if not (data / "filerldb2").exists():
                raise SystemExit("SeaweedFS keeps its database elsewhere; is there a filer.toml?")
            yield server
    finally:
        # No option moves these sockets.
        for service, port in zip(services, ports[::2], strict=True):
            Path(f"/tmp/seaweedfs-{service}-grpc-{port}.sock").unlink(missing_ok=True)
