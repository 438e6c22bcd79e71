"""The entry point of vastskyctl. Ctrl-C exits without a traceback even during imports, which take
most of a short command's run time."""

import atexit
import gc
import os
import signal

from vastskyd.core_dumps import omit_memory

_INTERRUPTED = 130  # as in exit_codes, which is not loaded yet


def _exit_interrupted(number: int, frame: object) -> None:
    os._exit(_INTERRUPTED)


def main() -> None:
    """Runs vastskyctl. An ignored SIGINT, as in a shell's background job, stays ignored."""
    handles_sigint = signal.getsignal(signal.SIGINT) is signal.default_int_handler
    if handles_sigint:
        signal.signal(signal.SIGINT, _exit_interrupted)
    omit_memory()
    atexit.register(gc.freeze)  # spares the exit from collecting all classes and functions
    from vastskyd.cli.main import main as vastskyctl  # noqa: PLC0415 - slow to load

    try:
        if handles_sigint:
            signal.signal(signal.SIGINT, signal.default_int_handler)
        vastskyctl(prog_name="vastskyctl")
    finally:
        if handles_sigint:
            signal.signal(signal.SIGINT, _exit_interrupted)
