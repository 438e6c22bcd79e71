"""Runs real members of etcd on this host, as their units would."""

import contextlib
import functools
import os
import re
import shlex
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from tests.requirements import require_program
from tests.waiting import HANG_LIMIT_S
from vastskyd.kernel.subprocesses import Outcome
from vastskyd.model.errors import UnreachableError
from vastskyd.store.etcd.gateway import Gateway
from vastskyd.store.etcd.members import SETTINGS

UNIT = Path(__file__).resolve().parents[2] / "units/vastsky-etcd.service"
START_S = HANG_LIMIT_S


def program() -> str:
    return require_program("etcd", "etcd-server")


@functools.cache
def _version() -> str:
    return subprocess.check_output([program(), "--version"], text=True, timeout=START_S)


def answers(gateway: Gateway) -> bool:
    with contextlib.suppress(UnreachableError):
        return bool(gateway.call("cluster/member/list", {}))
    return False


@contextlib.contextmanager
def one_member(folder: Path, *more: str) -> Iterator[Gateway]:
    """A member alone, which speaks to nobody."""
    host = EtcdHost(folder, {"ETCD_NAME": "m"})
    host.start("--listen-peer-urls", "http://127.0.0.1:0", *more)
    try:
        ends_s = time.monotonic() + START_S
        while not answers(host.gateway):
            assert time.monotonic() < ends_s, host.log()
            time.sleep(0.05)
        yield host.gateway
    finally:
        host.kill()


class EtcdHost:
    """A host of which only the unit of etcd is there. `run` is its systemctl."""

    def __init__(self, folder: Path, environment: dict[str, str] | None = None) -> None:
        self.folder = folder
        self.runtime = folder / "run"
        self.starts = self._log_offset = 0
        self.gateway = Gateway(folder / "run/etcd:0")
        self._environment = environment or {}
        self._process: subprocess.Popen[bytes] | None = None
        (folder / "run").mkdir(parents=True)

    async def run(self, argv: tuple[str, ...], timeout_s: float) -> Outcome:
        output = ""
        match argv[1]:
            case "--version":
                output = _version()
            case since if argv[0] == "journalctl":
                output = self._log_since(float(since.removeprefix("--since=@")))
            case "start":
                self.start()
            case "stop":
                self.kill()
            case "restart":
                self.kill()
                self.start()
            case "clean":
                shutil.rmtree(self.folder / "state", ignore_errors=True)
        return Outcome(argv=argv, status=0, output=output, errors="")

    def _log_since(self, since_s: float) -> str:
        """The messages of the last process, unless they are older."""
        log = self.folder / "log"
        is_recent = log.exists() and log.stat().st_mtime >= since_s
        return log.read_bytes()[self._log_offset :].decode(errors="replace") if is_recent else ""

    def start(self, *more: str) -> None:
        if self._process is not None and self._process.poll() is None:
            return
        self.starts += 1
        settings = self.folder / SETTINGS
        values = dict(self._environment)
        if settings.exists():
            text = settings.read_text() + (self.runtime / SETTINGS).read_text()
            values |= dict(line.split("=", 1) for line in text.splitlines())
        # systemd removes the unit's runtime directory, and with it the socket.
        (self.folder / "run/etcd:0").unlink(missing_ok=True)
        words = self._command() if settings.exists() else self._plain_command()
        with (self.folder / "log").open("ab") as log:
            self._log_offset = log.tell()
            self._process = subprocess.Popen(
                [program(), *words, *more],
                cwd=self.folder / "run",
                # On a busy disk fsync outlasts the election timeout. No test cuts the power.
                env={"PATH": os.environ["PATH"], "ETCD_UNSAFE_NO_FSYNC": "true", **values},
                stdout=log,
                stderr=log,
            )

    def _command(self) -> list[str]:
        """The options of the unit."""
        text = UNIT.read_text().replace("\\\n", " ")
        found = re.search(r"^ExecStart=\S+ (.*)$", text, re.M)
        assert found is not None
        line = found[1].replace("%S/vastsky-etcd", str(self.folder / "state"))
        return shlex.split(line.replace("${CREDENTIALS_DIRECTORY}", str(self.runtime / "tls")))

    def _plain_command(self) -> list[str]:
        words = self._command()
        secured = [i for i, word in enumerate(words) if word.startswith("--peer-")]
        left = [
            word
            for i, word in enumerate(words)
            if i not in secured and i - 1 not in [s for s in secured if "auth" not in words[s]]
        ]
        return [*left, "--initial-advertise-peer-urls", "http://127.0.0.1:1",
                "--initial-cluster", "m=http://127.0.0.1:1"]  # fmt: skip

    def kill(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    def pause(self) -> None:
        assert self._process is not None
        self._process.send_signal(signal.SIGSTOP)
        os.waitpid(self._process.pid, os.WUNTRACED)

    def resume(self) -> None:
        assert self._process is not None
        self._process.send_signal(signal.SIGCONT)

    def wait(self) -> None:
        """Waits until the member has ended by itself."""
        assert self._process is not None
        self._process.wait(START_S)

    def log(self) -> str:
        return (self.folder / "log").read_text(errors="replace")[-4000:]
