"""Runs external commands with a timeout.

Each command has a fixed environment and its own process group. The error of a failed command
contains its command line, ready to be pasted into a shell.
"""

import asyncio
import contextlib
import os
import shlex
import signal
from collections.abc import Iterator, Sequence

import msgspec

from vastskyd.kernel.process_timeout import process_timeout
from vastskyd.model.errors import DeviceError

ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL": "C.UTF-8"}
OUTPUT_MAX_BYTES = 4 * 1024 * 1024
ERROR_LINES = 4

# Runs a command outside vastskyd's restrictive sandbox.
BY_SYSTEMD = (
    "systemd-run", "--quiet", "--collect", "--wait",
    "--property=LimitCORE=0", "--property=CoredumpFilter=elf-headers",  # some handle keys
    "--property=DefaultDependencies=no",  # or systemd would refuse it during a shutdown
)  # fmt: skip

# The unit opens the pipes of systemd-run in /proc. That process may have been killed and its PID
# reused, so the unit pins its directory and compares the start time (proc_pid_stat(5)).
_START_TIME = "set -efu; f() { t=${20}; }; read -r s <stat; f ${s##*) }"
_ANNOUNCE = f'cd /proc/$$; {_START_TIME}; cd /; exec "$0" --setenv=CALLER=$$ --setenv=SINCE=$t "$@"'
# This is systemd's EXIT_STDIN. The shell's own statuses have other meanings for the callers.
NOT_CONNECTED_STATUS = 208
NOT_CONNECTED = "its unit cannot open vastskyd's pipes; see `journalctl -u 'run-*'`"
_CONNECT = (
    f'trap "exit {NOT_CONNECTED_STATUS}" EXIT; cd /proc/$CALLER || exit; {_START_TIME};'
    ' [ "$t" = "$SINCE" ]; exec <fd/0 >fd/1 2>fd/2; cd /; trap - EXIT; exec "$@"'
)

# A killed process may sleep in the kernel until its I/O returns.
REAP_TIMEOUT_S = 1.0


class Outcome(msgspec.Struct, frozen=True):
    """The result of a command, by default with at most OUTPUT_MAX_BYTES of each output."""

    argv: tuple[str, ...]
    status: int
    output: str
    errors: str

    def failure(self) -> DeviceError:
        lines = [line for line in self.errors.splitlines() if line.strip()]
        silence = NOT_CONNECTED if self.status == NOT_CONNECTED_STATUS else "no message"
        message = "; ".join(lines[-ERROR_LINES:]) or silence
        return DeviceError(f"`{_line(self.argv)}` failed with status {self.status}: {message}")


def _line(argv: Sequence[str]) -> str:
    """Omits what `piped` has added, which is not needed outside the sandbox."""
    if _ANNOUNCE in argv:
        words = [word.replace("$$", "$") for word in argv]
        argv = words[words.index(_CONNECT) + 2 :]
    return shlex.join(argv)


def piped(*command: str, options: Sequence[str] = ()) -> tuple[str, ...]:
    """Returns a command line that runs `command` outside the sandbox with the caller's standard
    streams, which must not be sockets. `options` are for systemd-run.

    No descriptor passes through the bus, because Fedora's SELinux policy forbids that. env(1) puts
    the unit into vastskyd's domain; see docs/internals/testing.md.
    """
    words = ("env", "sh", "-c", _CONNECT, "sh", *command)
    escaped = (word.replace("$", "$$") for word in words)  # systemd expands variables
    return ("sh", "-c", _ANNOUNCE, *BY_SYSTEMD, *options, "--", *escaped)


@contextlib.contextmanager
def memory_file(content: bytes) -> Iterator[int]:
    """Yields the descriptor of a file that exists only in memory."""
    with open(os.memfd_create("vastsky"), "wb") as file:
        file.write(content)
        file.flush()
        yield file.fileno()


async def run(
    argv: Sequence[str],
    timeout_s: float,
    *,
    ok: Sequence[int] = (0,),
    text: str | None = None,
    keep: Sequence[int] = (),
    output_max_bytes: int | None = None,
) -> Outcome:
    """Runs a command and returns its result. Raises DeviceError if the command cannot be started,
    ends with a status not in `ok`, or runs longer than `timeout_s` and is therefore killed.

    `text` is its standard input, and it inherits the descriptors in `keep`.
    """
    line = _line(argv)
    try:
        process = await asyncio.create_subprocess_exec(
            *argv,
            stdin=asyncio.subprocess.DEVNULL if text is None else asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
            env=ENVIRONMENT,
            cwd="/",
            start_new_session=True,
            pass_fds=keep,
        )
    except OSError as error:
        raise DeviceError(f"`{line}` cannot be started: {error.strerror}") from error
    if text is not None and process.stdin is not None:
        process.stdin.write(text.encode())
        process.stdin.close()
    try:
        async with process_timeout(timeout_s, lambda: process.pid):
            output, errors = await asyncio.gather(
                _read(process.stdout, output_max_bytes), _read(process.stderr)
            )
            status = await process.wait()
    except TimeoutError as error:
        await _kill(process)
        raise DeviceError(f"`{line}` did not finish within {timeout_s:g} s") from error
    except asyncio.CancelledError:
        await _kill(process)
        raise
    outcome = Outcome(tuple(argv), status, output, errors)
    if status not in ok:
        raise outcome.failure()
    return outcome


async def _read(stream: asyncio.StreamReader | None, max_bytes: int | None = None) -> str:
    assert stream is not None  # noqa: S101  # both are pipes
    kept = bytearray()
    while chunk := await stream.read(65536):  # to the end, so that the command never blocks
        kept += chunk[: (max_bytes or OUTPUT_MAX_BYTES) - len(kept)]
    return kept.decode(errors="replace")


async def _kill(process: asyncio.subprocess.Process) -> None:
    with contextlib.suppress(ProcessLookupError):  # already ended
        os.killpg(process.pid, signal.SIGKILL)
    with contextlib.suppress(TimeoutError):  # see REAP_TIMEOUT_S
        async with asyncio.timeout(REAP_TIMEOUT_S):
            # `wait` alone can return while the pipes are still open (CPython gh-119710).
            await asyncio.gather(_read(process.stdout), _read(process.stderr), process.wait())
