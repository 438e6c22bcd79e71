"""`vastskyd --simulate`: runs a shell, a command or a tour against a simulated cluster."""

import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Sequence

from vastskyd.model.errors import InvalidError, VastskyError
from vastskyd.model.units import GIB, TIB, parse_size
from vastskyd.simulator.live import hardware
from vastskyd.simulator.live.cluster import shape_of
from vastskyd.simulator.live.session import Session, open_session
from vastskyd.simulator.live.tour import run_tour

_NOTICE = """\
Simulated Vastsky cluster. vastskyd and vastskyctl are real;
disks, kernels and the network are simulated, so nothing can be mounted."""

_GUIDE = f"""\
{_NOTICE}

Try:
  vastskyctl status
  vastskyctl volume create data 10G
  vastskyctl volume attach data host1
  vastskyctl volume show data
  sim poweroff host2  the volume stays available
  sim poweron host2
  sim pull host3-0    or another disk that stores a replica
  vastskyctl top      shows how that replica is rebuilt

Simulated hardware:
{hardware.usage()}
"""

_HELP = f"""\
usage: vastskyd --simulate [--hosts N] [--disk-size SIZE] [-- COMMAND [ARGUMENT...]]

Runs COMMAND against a new cluster and exits with its status. Without COMMAND,
starts a shell, or a short tour if there is no terminal. Root is not required.

{_GUIDE}"""

_PROMPT = "(simulated) vastsky$ "
# The user's own startup files are not read: they could reset PATH or alias vastskyctl.
_BASHRC = f"""\
PS1='{_PROMPT}'
unset HISTFILE PROMPT_COMMAND
eval "$(_VASTSKYCTL_COMPLETE=bash_source vastskyctl)"
complete -W '{" ".join(hardware.COMMANDS)}' sim
"""

_STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
_STOP_TIMEOUT_S = 5.0


def simulate(command: Sequence[str], hosts: str, disk_size: str, *, founded: bool) -> int:
    if command and command[0] in ("-h", "--help"):
        print(_HELP, end="")
        return 0
    _handle(_STOP_SIGNALS, _exit)
    try:
        if not GIB <= (disk_bytes := parse_size(disk_size)) <= 32 * TIB:
            raise InvalidError("--disk-size takes 1G to 32T")
        with open_session(shape=shape_of(hosts), disk_bytes=disk_bytes, founded=founded) as session:
            try:
                return _run(session, command)
            finally:
                _handle(_STOP_SIGNALS, _ignore)  # the cleanup must not be interrupted
    except VastskyError as error:
        hint = f"\nhint: {error.hint}" if error.hint else ""
        print(f"vastskyd: {error.message}{hint}", file=sys.stderr)
        return 1
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)  # Python flushes again at exit
        return 128 + signal.SIGPIPE


def _run(session: Session, command: Sequence[str]) -> int:
    status = 0
    if command:
        print(_NOTICE, file=sys.stderr)
        status = _run_child(command, session.environment, signal.SIGTERM)
    elif os.isatty(0) and os.isatty(1):
        print(f"{_GUIDE}\nType exit or press Ctrl-D to discard the cluster.", flush=True)
        # Interactive shells ignore SIGTERM.
        status = _run_child(_shell(session), session.environment | {"PS1": _PROMPT}, signal.SIGHUP)
    else:
        print(_NOTICE)
        run_tour(session)
    has_cluster = session.host.local().node
    for failure in session.host.do(lambda each: each.world.failures[:5]) if has_cluster else ():
        print(f"vastskyd: internal error, please report it: {failure}", file=sys.stderr)
        status = status or 1
    return status


def _shell(session: Session) -> list[str]:
    bash = shutil.which("bash")
    if bash is None:
        return ["/bin/sh", "-i"]
    startup = session.directory / "bashrc"
    startup.write_text(_BASHRC)
    return [bash, "--rcfile", str(startup), "-i"]


def _run_child(command: Sequence[str], environment: dict[str, str], stop_signal: int) -> int:
    """Returns the command's exit status as a shell would report it."""
    _handle((signal.SIGINT, signal.SIGQUIT), _ignore)  # the terminal sends them to the child too
    try:
        child = subprocess.Popen(command, env=environment)
    except OSError as error:
        print(f"vastskyd: cannot run {command[0]}: {error.strerror}", file=sys.stderr)
        print("hint: give a full command, such as `vastskyctl status`", file=sys.stderr)
        return 127 if isinstance(error, FileNotFoundError) else 126
    try:
        status = child.wait()
    finally:
        child.send_signal(stop_signal)
        try:
            child.wait(_STOP_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            child.kill()
            child.wait()
    return status if status >= 0 else 128 - status


def _handle(numbers: Sequence[int], handler: Callable[[int, object], None]) -> None:
    for number in numbers:
        if signal.getsignal(number) is not signal.SIG_IGN:  # as under nohup
            signal.signal(number, handler)


def _ignore(number: int, frame: object) -> None:
    """Ignores a signal. Unlike SIG_IGN, a handler is not inherited by child processes."""


def _exit(number: int, frame: object) -> None:
    _handle(_STOP_SIGNALS, _ignore)
    sys.exit(128 + number)
