"""Runs vastskyctl on a pseudo-terminal, and requests shell completions."""

import codecs
import os
import pty
import select
import subprocess
import sys
import termios
import time

from click.shell_completion import BashComplete

from tests.dbus.fake_cluster import FakeCluster
from tests.waiting import HANG_LIMIT_S, block_until, process_state
from vastskyd.cli.main import main
from vastskyd.model.api import requests

CTL = [sys.executable, "-c", "from vastskyd.cli.start import main; main()"]
LIMIT_S = HANG_LIMIT_S
# Imports its modules first, also the commands, because the other user may not be able to read them.
PERSON = """
import ctypes, gc, importlib, os, pkgutil, sys
from vastskyd import cli
from vastskyd.cli import polkit_agent
from vastskyd.cli.main import main
for module in pkgutil.walk_packages(cli.__path__, cli.__name__ + "."):
    importlib.import_module(module.name)
sys.meta_path.clear()  # a later import must also fail in a tree that everybody can read
polkit_agent.PROGRAM = {agent!r}
polkit_agent.REGISTER_S, polkit_agent.END_S = {register_s}, {end_s}
gc.freeze()  # for a fast exit, as in cli/start.py
os.setgid({uid}); os.setuid({uid})
main(prog_name="vastskyctl")
"""


class Terminal:
    """Runs a command on a pseudo terminal."""

    def __init__(
        self, *arguments: str, more: dict[str, str] | None = None, program: list[str] = CTL
    ) -> None:
        ours, theirs = pty.openpty()
        self._fd = ours
        self._decoder = codecs.getincrementaldecoder("utf-8")()  # a read may end within a character
        environment = os.environ | {"TERM": "xterm", "COLUMNS": "100", "LINES": "50"}
        environment.pop("NO_COLOR", None)
        environment |= more or {}
        self.process = subprocess.Popen(
            ["setsid", "--ctty", *program, *arguments], env=environment,
            stdin=theirs, stdout=theirs, stderr=theirs,
        )  # fmt: skip
        os.close(theirs)
        self.said = ""

    def __enter__(self) -> "Terminal":
        return self

    def __exit__(self, *_: object) -> None:
        if self.process.poll() is None:
            self.process.kill()
        self.process.wait()
        os.close(self._fd)

    def read_until(self, text: str) -> None:
        end = time.monotonic() + LIMIT_S
        while text not in self.said and time.monotonic() < end and self._read():
            pass
        assert text in self.said

    def _read(self) -> bool:
        try:
            if select.select([self._fd], [], [], 0.1)[0]:
                self.said += self._decoder.decode(os.read(self._fd, 4096))
        except OSError:  # the command has ended
            return False
        return True

    @property
    def echoes(self) -> bool:
        return bool(termios.tcgetattr(self._fd)[3] & termios.ECHO)

    def until_silent(self) -> None:
        """Waits until the terminal's echo is off, as for a password."""
        block_until(lambda: not self.echoes)

    def write(self, text: str) -> None:
        os.write(self._fd, text.encode())

    def interrupt(self) -> None:
        """Presses Ctrl-C once the command waits: Python misses a signal that comes between the
        question and the wait for its answer."""
        block_until(lambda: process_state(self.process.pid) == "S")
        self.write("\x03")

    def finish(self) -> int:
        """Returns the exit status as a shell shows it: 128 + the number of a signal."""
        end = time.monotonic() + LIMIT_S
        while time.monotonic() < end and self._read():
            pass
        status = self.process.wait(LIMIT_S)
        return status if status >= 0 else 128 - status


def changes(cluster: FakeCluster) -> list[requests.ChangeRequest]:
    """Returns the requested changes, without dry runs."""
    return [
        each
        for each in cluster.wanted
        if isinstance(each, requests.ChangeRequest) and not each.dry_run
    ]


def complete(*arguments: str) -> list[str]:
    *before, last = arguments
    completer = BashComplete(main, {}, "vastskyctl", "_VASTSKYCTL_COMPLETE")
    return [each.value for each in completer.get_completions(before, last)]
