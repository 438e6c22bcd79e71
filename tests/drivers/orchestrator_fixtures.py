"""Runs the examples of the guide to Kubernetes and Nomad, isolated from this machine."""

import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from textwrap import dedent

import pytest

from tests.requirements import CAP_SYS_ADMIN, require_capability, require_program
from tools import orchestrator_programs

ROOT = Path(__file__).parents[2]
GUIDE = (ROOT / "docs/guide/kubernetes.md").read_text()
_LIMIT_S = 300
# Nomad would create cgroups on this machine, and look for the sockets of other programs.
_ISOLATE = """
ip link set lo up
mount -t tmpfs tmpfs /run
while mountpoint -q /sys/fs/cgroup; do umount --lazy /sys/fs/cgroup; done
echo ready
read -r _
"""


def example(containing: str) -> str:
    """Returns the guide's only code block that contains the text."""
    blocks = re.findall(r"^ *```\w*\n(.*?)^ *```", GUIDE, re.MULTILINE | re.DOTALL)
    (found,) = (block for block in blocks if containing in block)
    return dedent(found)


def command(beginning: str) -> str:
    """Returns the guide's only command that begins with the text, with this tree's chart."""
    (found,) = re.findall(rf"(?:^|`)({re.escape(beginning)}[^`#\n]*)", GUIDE, re.MULTILINE)
    return str(found).replace("/usr/share/vastsky", f"'{ROOT}/packaging'")


@dataclass
class Sandbox:
    folder: Path
    prefix: list[str]

    def run(self, script: str, stdin: str = "", status: int = 0) -> str:
        """Returns the standard output, or the error output of an expected failure."""
        argv = [*self.prefix, "timeout", str(_LIMIT_S), "sh", "-ec", f"cd; {script}"]
        done = subprocess.run(argv, input=stdin, capture_output=True, text=True, check=False)
        assert done.returncode == status, f"{script}\n{done.stdout}{done.stderr[-2000:]}"
        return done.stderr if status else done.stdout

    def start(self, server: str) -> None:
        self.run(f"{server} >{server.split(maxsplit=1)[0]}.log 2>&1 &")

    def wait(self, condition: str) -> None:
        self.run(f"until {condition}; do sleep 1; done")


@contextmanager
def sandbox() -> Iterator[Sandbox]:
    """It has only the loopback interface, and its processes and mounts disappear with it."""
    require_capability(CAP_SYS_ADMIN, "create namespaces")
    require_program("ip", "iproute2")
    if not shutil.which("micromamba"):
        pytest.skip("micromamba is missing: see https://mamba.readthedocs.io")
    path = f"{orchestrator_programs.installed()}:/usr/local/bin:/usr/sbin:/usr/bin"
    argv = ("unshare", "--net", "--pid", "--kill-child", "--mount-proc", "bash", "-ec", _ISOLATE)
    with (
        tempfile.TemporaryDirectory() as folder,
        subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as init,
    ):
        assert init.stdout
        assert init.stdout.readline() == b"ready\n"
        prefix = ["nsenter", f"--target={init.pid}", "--net", "--mount"]
        prefix += [f"--pid=/proc/{init.pid}/ns/pid_for_children", "env", "-i", f"PATH={path}"]
        prefix += [f"HOME={folder}", f"TMPDIR={folder}", "CHECKPOINT_DISABLE=1"]
        try:
            yield Sandbox(Path(folder), prefix)
        finally:
            for log in Path(folder).glob("*.log"):
                print(log.name, log.read_text(errors="replace")[-4000:], sep="\n")
