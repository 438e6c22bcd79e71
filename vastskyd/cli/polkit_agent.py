"""Runs pkttyagent(1), which prompts for polkit passwords on the terminal.

polkit prompts through the agent registered for the caller. A graphical session's agent takes
precedence; ssh sessions have none. systemctl starts pkttyagent in the same way.
"""

import contextlib
import os
import select
import signal
import subprocess
import sys
import termios
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import msgspec

from vastskyd.cli.output.text import say

PROGRAM = "/usr/bin/pkttyagent"
REGISTER_S = 10.0  # polkitd may have to be started first
END_S = 2.0
_PATH = "/usr/bin:/bin"
# The bus, the language and the terminal.
_INHERITED = ("DBUS_SYSTEM_BUS_ADDRESS", "LANG", "LANGUAGE", "LC_ALL", "LC_MESSAGES", "TERM")
_PR_SET_PDEATHSIG = 1  # prctl(2); Python has no function for it


class _Agent(msgspec.Struct, frozen=True):
    """A running pkttyagent. It closes its end of the pipe `registered` when it is ready. `settings`
    are the terminal's original attributes."""

    process: subprocess.Popen[bytes]
    registered: int
    terminal: int
    settings: list[Any]


@contextmanager
def password_agent() -> Iterator[None]:
    """Lets polkit prompt on this terminal inside the `with` block, then restores the terminal. Does
    nothing for root or without a terminal."""
    agent = _start() if _can_ask() else None
    if agent is None:
        yield
        return
    try:
        _wait_until_registered(agent)
        yield
    finally:
        _stop(agent)


def _can_ask() -> bool:
    return (
        os.geteuid() != 0
        and sys.stdin is not None
        and sys.stdin.isatty()
        and _in_foreground(sys.stdin.fileno())
        and os.access(PROGRAM, os.X_OK)
    )


def _in_foreground(terminal: int) -> bool:
    """Whether this is a foreground job. A background job is stopped if it reads the terminal."""
    try:
        return os.tcgetpgrp(terminal) == os.getpgrp()
    except OSError:  # the terminal belongs to another session
        return False


def _start() -> _Agent | None:
    terminal = sys.stdin.fileno()
    settings = termios.tcgetattr(terminal)
    registered, notify_fd = os.pipe()
    subject = f"{os.getpid()},{_start_time()}"
    try:
        process = subprocess.Popen(
            [PROGRAM, "--process", subject, "--notify-fd", str(notify_fd), "--fallback"],
            pass_fds=(notify_fd,),
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,  # vastskyd reports the missing permission
            env={"PATH": _PATH} | {k: os.environ[k] for k in _INHERITED if k in os.environ},
            cwd="/",
            preexec_fn=_die_with_parent(os.getpid()),  # noqa: PLW1509 - there are no threads
        )
    except (OSError, subprocess.SubprocessError):
        os.close(registered)
        return None
    finally:
        os.close(notify_fd)
    return _Agent(process, registered, terminal, settings)


def _start_time() -> str:
    """Returns this process's start time, with which polkit detects PID reuse."""
    with open("/proc/self/stat", encoding="utf-8", errors="replace") as stat:
        return stat.read().rpartition(")")[2].split()[19]


def _die_with_parent(parent: int) -> Callable[[], None]:
    """Returns a preexec function that makes the kernel terminate the child when the parent
    exits."""
    import ctypes  # noqa: PLC0415 - slow to load, and only for this

    prctl = ctypes.CDLL(None).prctl

    def die_with_parent() -> None:
        prctl(_PR_SET_PDEATHSIG, signal.SIGTERM, 0, 0, 0)
        if os.getppid() != parent:
            os._exit(1)  # the parent exited before prctl took effect

    return die_with_parent


def _wait_until_registered(agent: _Agent) -> None:
    try:
        select.select([agent.registered], [], [], REGISTER_S)
    finally:
        os.close(agent.registered)


def _stop(agent: _Agent) -> None:
    asking = _settings(agent) != agent.settings
    agent.process.terminate()
    agent.process.send_signal(signal.SIGCONT)
    try:
        with contextlib.suppress(subprocess.TimeoutExpired):
            agent.process.wait(END_S)
    finally:
        agent.process.kill()
        agent.process.wait()
        if _settings(agent) != agent.settings and _in_foreground(agent.terminal):
            termios.tcsetattr(agent.terminal, termios.TCSADRAIN, agent.settings)
        if asking:
            say(err=True)  # finish the prompt's line


def _settings(agent: _Agent) -> list[Any]:
    try:
        return termios.tcgetattr(agent.terminal)
    except termios.error:  # the terminal was closed
        return agent.settings
