"""Runs writer.py on many volumes, in one process. It runs in guests, beside that file."""

import argparse
import contextlib
import io
import json
import os
import sys
import threading
import traceback
from pathlib import Path

import writer  # type: ignore[import-not-found]

SLOTS = 64
PAUSE_S = 2.0


def arguments_of(name: str, folder: Path) -> argparse.Namespace:
    target, notes, stop = Path("/dev/vastsky", name), folder / name, folder / "stop"
    unused = dict.fromkeys(("size", "first", "filled", "shift"), 0)
    return argparse.Namespace(
        target=target, notes=notes, stop=stop, slots=SLOTS, pause=PAUSE_S, **unused
    )


def _fail(error: threading.ExceptHookArgs) -> None:
    print(error.thread, *traceback.format_exception(error.exc_value), file=sys.stderr, flush=True)
    os._exit(1)


def write(names: list[str], folder: Path) -> None:
    """Writes until the file `stop` exists. An I/O error on any volume is fatal."""
    threading.excepthook = _fail
    for name in names:
        threading.Thread(target=writer.write, name=name, args=[arguments_of(name, folder)]).start()


def show(names: list[str], folder: Path) -> None:
    """Prints the latencies of each volume's acknowledged writes."""
    notes = {name: writer.read_notes(folder / name) for name in names}
    print(json.dumps({name: [round(b - a, 2) for _, a, b in each] for name, each in notes.items()}))


def verify(names: list[str], folder: Path) -> None:
    for name in names:
        with contextlib.redirect_stdout(io.StringIO()) as report:
            lost = writer.verify(arguments_of(name, folder))
        if lost:
            sys.exit(f"{name}: {report.getvalue()}")


if __name__ == "__main__":
    command = {each.__name__: each for each in (write, show, verify)}[sys.argv[1]]
    command(sys.argv[3:], Path(sys.argv[2]))
