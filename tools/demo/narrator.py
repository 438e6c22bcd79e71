"""Prints the demo's steps, commands and results."""

import sys
import textwrap
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

COLUMNS = 100
INDENT = "    "
SILENCE_MAX_S = 20.0


class Narrator:
    def __init__(self) -> None:
        self.awaited = ""
        self._begun = self._printed = time.monotonic()
        self._steps = 0
        self._verified: list[str] = []
        self._bold = ("\033[1m", "\033[0m") if sys.stdout.isatty() else ("", "")

    @contextmanager
    def reporting(self, silence_s: float = SILENCE_MAX_S) -> Iterator[None]:
        """Prints what is `awaited` whenever nothing else has been printed for `silence_s`."""
        ended = threading.Event()

        def report() -> None:
            while not ended.wait(self._printed + silence_s - time.monotonic()):
                if time.monotonic() >= self._printed + silence_s:
                    self.lines(f"{self._elapsed()} waiting for {self.awaited}")

        thread = threading.Thread(target=report, daemon=True)
        thread.start()
        try:
            yield
        finally:
            ended.set()
            thread.join()

    def _elapsed(self) -> str:
        minutes, seconds = divmod(round(time.monotonic() - self._begun), 60)
        return f"[{minutes}:{seconds:02}]"

    def _print(self, text: str) -> None:
        self._printed = time.monotonic()
        print(f"{text}\n", end="", flush=True)  # one write, because two threads print

    def heading(self, title: str) -> None:
        on, off = self._bold
        self._print(f"\n{self._elapsed()} {on}{title}{off}")

    def step(self, title: str) -> None:
        self._steps += 1
        self.heading(f"{self._steps}. {title}")

    def lines(self, text: str) -> None:
        for line in text.rstrip().splitlines():
            wrapped = textwrap.fill(
                line,
                COLUMNS,
                initial_indent=INDENT,
                subsequent_indent=2 * INDENT,
                break_on_hyphens=False,
            )
            self._print(wrapped)

    def verified(self, fact: str) -> None:
        """Prints the result of a check, and keeps it for the summary."""
        self._verified.append(f"ok: {fact}")
        self.lines(self._verified[-1])

    def summary(self) -> None:
        self.heading("Verified on real kernels")
        self.lines("\n".join(self._verified))
