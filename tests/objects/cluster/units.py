"""Runs the programs of a store's units as processes, with vastskyd's side of their settings."""

import asyncio
import os
import pwd
import re
import signal
import subprocess
from contextlib import ExitStack, closing
from pathlib import Path

import boto3
from botocore.config import Config
from msgspec.structs import replace

from tests.free_port import free_port
from tests.objects.certificates import create_tls
from tests.objects.postgres import find_programs
from tests.objects.program.process import ENVIRONMENT
from tests.waiting import HANG_LIMIT_S, block_until, has_exited
from tools.releases.history import ROOT, python_of, source_tree
from vastskyd.model.cluster.objects.services import (
    GatewayConfig,
    GatewayKey,
    ObjectService,
    SetRoute,
    TlsIdentity,
)
from vastskyd.model.protocol.object_units import ControlReply, UnitSettings
from vastskyd.services.objects import ObjectUnits

KEY = GatewayKey(id="admin", secret="admin-secret")
# PostgreSQL refuses to run as root, and another user may be unable to read the source tree.
LAUNCHER = """
import os, pwd, sys
from vastskyd.objects.cluster import index
from vastskyd.objects.program import main
if sys.argv[1] == "--cluster-index":
    index.FENCE_WAIT_S = float(os.environ.get("FENCE_WAIT_S", index.FENCE_WAIT_S))
    main.LIBRARIES = ()
    if os.geteuid() == 0:
        os.chdir("/")
        os.setgid(pwd.getpwnam("nobody").pw_gid)
        os.setuid(pwd.getpwnam("nobody").pw_uid)
os.process_cpu_count = lambda: int(os.environ["CORES"])
main.main()
"""


def identity_of(files) -> TlsIdentity:
    return TlsIdentity(certificate=files.certificate.read_text(), key=files.key.read_text())


class Volume:
    """A directory stands for the mounted volume."""

    def __init__(self, site: "Site", set_id: int, **members) -> None:
        self.site = site
        top = site.directory / f"{set_id}-{len(site.volumes)}"
        self.directory, self.mount = top / "run", top / "mount"
        for path in (top, self.directory, self.mount):
            path.mkdir()
            path.chmod(0o755)
        if os.geteuid() == 0:
            os.chown(self.mount, pwd.getpwnam("nobody").pw_uid, -1)
        self.units = ObjectUnits(self.directory)
        self.processes: dict[str, subprocess.Popen] = {}
        self.history = "first"
        self.postgresql = (str(find_programs()),)
        self.service = ObjectService(
            set_id=set_id,
            port=free_port(),
            authority=site.tls.ca.read_text(),
            identity=identity_of(site.tls),
            s3_port=free_port(),
            s3_identity=identity_of(site.tls),
        )
        self.change(**members)
        site.volumes.append(self)

    def change(self, **members) -> None:
        self.service = replace(self.service, **members)
        settings = UnitSettings(
            service=self.service,
            mount=str(self.mount),
            address="127.0.0.1",
            postgresql=self.postgresql,
        )
        self.units.write(settings, self.history)

    def start(
        self, step: str, *options: str, fence_wait: bool = False, **variables: str
    ) -> subprocess.Popen:
        tree = source_tree(self.site.release) if self.site.release else ROOT
        python, environment = python_of(tree)
        environment["CORES"] = str(self.site.cores)
        environment.update(variables)
        unit = (tree / f"units/vastsky-{step}@.service").read_text()
        environment.update(re.findall(r"(?m)^Environment=(\w+)=(.*)", unit))
        with (self.directory / f"{step}.log").open("a") as log:
            self.processes[step] = subprocess.Popen(
                [*python, "-c", LAUNCHER, f"--cluster-{step}", self.directory, *options],
                env=ENVIRONMENT | environment | ({} if fence_wait else {"FENCE_WAIT_S": "0"}),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                process_group=0,
            )
        return self.processes[step]

    def refusal(self, step: str, *options: str) -> str:
        assert self.start(step, *options).wait(HANG_LIMIT_S) == 1
        del self.processes[step]
        return self.units.problem()

    def kill(self, step: str) -> None:
        """Like systemd, this kills all processes; PostgreSQL's have process groups of their own."""
        process = self.processes.pop(step)
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGSTOP)
            children = subprocess.run(
                ["ps", "-o", "pid=", "--ppid", str(process.pid)], capture_output=True, check=False
            )
            pids = list(map(int, children.stdout.split()))
            for pid in pids:
                os.kill(pid, signal.SIGKILL)
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()
            block_until(lambda: all(map(has_exited, pids)))

    def ask(self) -> ControlReply | None:
        return asyncio.run(self.units.ask())

    def wait_until_ready(self) -> None:
        asyncio.run(self.units.wait_until_ready())

    def sql(self, statement: str) -> subprocess.CompletedProcess:
        server = ("-h", self.directory / "control", "-p", str(self.service.port), "-U", "postgres")
        command = [find_programs() / "psql", *server, "-XAtc", statement]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def wait_for_index(self) -> None:
        def answers() -> bool:
            assert self.processes["index"].poll() is None
            return not self.sql("SELECT 1").returncode

        block_until(answers)

    def client(self, key: GatewayKey = KEY, ca: Path | None = None):
        config = Config(retries={"total_max_attempts": 1}, proxies={}, signature_version="s3v4")
        session = boto3.Session(key.id, key.secret, region_name="us-east-1")
        url, verify = f"https://127.0.0.1:{self.service.s3_port}", str(ca or self.site.tls.ca)
        client = session.client("s3", endpoint_url=url, config=config, verify=verify)
        return self.site.stack.enter_context(closing(client))


class Site:
    """The manager's part: it gives all gateways the same configuration."""

    def __init__(self, directory: Path, release: str = "") -> None:
        directory.chmod(0o755)
        self.cores = os.process_cpu_count()
        self.release = release
        """The release whose programs start from now on, instead of this tree's."""
        self.directory = directory
        self.tls = create_tls(directory / "tls")
        self.stack = ExitStack()
        self.volumes: list[Volume] = []
        self.routes: dict[int, SetRoute] = {}
        self.keys = (KEY,)
        self.index = Volume(self, 0, new=True)

    def config(self) -> GatewayConfig:
        sets, port = tuple(self.routes.values()), self.index.service.port
        return GatewayConfig(sets=sets, keys=self.keys, index_host="127.0.0.1", index_port=port)

    def publish(self) -> None:
        for volume in self.volumes:
            volume.change(config=self.config())
        for volume in self.volumes:
            if "gateway" in volume.processes:
                volume.wait_until_ready()

    def route(self, set_id: int, **members) -> None:
        self.routes[set_id] = replace(self.routes[set_id], **members)
        self.publish()

    def create(self) -> None:
        self.index.start("index")
        self.index.start("gateway")
        self.publish()
        self.index.change(new=False)

    def add_set(self, set_id: int, **members) -> Volume:
        volume = Volume(self, set_id, **members)
        self.routes[set_id] = SetRoute(id=set_id, port=volume.service.port, host="127.0.0.1")
        volume.start("gateway")
        self.publish()
        return volume

    def close(self) -> None:
        self.stack.close()
        for volume in self.volumes:
            for step in list(volume.processes):
                volume.kill(step)

    def print_logs(self) -> None:
        for log in sorted(self.directory.glob("*/run/*.log")):
            print(f"--- {log}\n{log.read_text()}")
