"""Private network, mount and PID namespaces, in which servers cannot affect this machine."""

import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.requirements import CAP_SYS_ADMIN, require_capability, require_program
from tests.stages import check_program
from tests.waiting import HANG_LIMIT_S


class Namespace:
    def __init__(self, pid: int, cleanup: ExitStack) -> None:
        self.pid = pid
        self._cleanup = cleanup
        self._enter = ["nsenter", f"--target={pid}", "--net", "--mount", "--pid", "--wd"]

    def path(self, inside: str) -> Path:
        return Path(f"/proc/{self.pid}/root{inside}")

    def run(
        self, *words: str, check: bool = True, limit_s: float = HANG_LIMIT_S
    ) -> subprocess.CompletedProcess[str]:
        """Standard error is part of the result's `stdout`."""
        check_program(words[0])
        done = subprocess.run(
            [*self._enter, *words], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, text=True, timeout=limit_s, check=False,
        )  # fmt: skip
        assert not check or done.returncode == 0, done
        return done

    def sh(self, script: str) -> str:
        return self.run("sh", "-ec", script).stdout

    def give_link(self, name: str, other: int | str) -> None:
        """Moves a link to the network namespace with this process or name."""
        move = ["ip", "link", "set", name, "netns", str(other)]
        subprocess.run(["nsenter", f"--target={self.pid}", "--net", *move], check=True)

    def start(self, *words: str) -> subprocess.Popen[str]:
        """Starts a program that ends with the namespace. It gets its own process group, because
        smbd signals the whole group when it exits."""
        check_program(words[0])
        process = subprocess.Popen(
            [*self._enter, *words], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, text=True, bufsize=1, start_new_session=True,
        )  # fmt: skip
        return self._cleanup.enter_context(process)


@contextmanager
def namespace() -> Iterator[Namespace]:
    require_capability(CAP_SYS_ADMIN, "create namespaces")
    require_program("ip", "iproute2")
    require_program("pgrep", "procps")
    unshare = ["unshare", "--net", "--mount", "--pid", "--fork", "--mount-proc"]
    # When its first process ends, the kernel kills all others in a PID namespace.
    first = ["sh", "-ec", "ip link set lo up; echo ready; exec cat"]
    with (
        subprocess.Popen([*unshare, *first], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as init,
        ExitStack() as cleanup,
    ):
        try:
            assert init.stdout.readline() == b"ready\n"
            pids = subprocess.check_output(["pgrep", "--parent", str(init.pid)])
            yield Namespace(int(pids), cleanup)
        finally:
            init.stdin.close()
