"""Prints the demo's steps, commands and results."""

import sys
import textwrap
import time

COLUMNS = 100
INDENT = "    "


class Narrator:
    def __init__(self) -> None:
        self._begun = time.monotonic()
        self._steps = 0
        self._verified: list[str] = []
        self._bold = ("\033[1m", "\033[0m") if sys.stdout.isatty() else ("", "")

    def heading(self, title: str) -> None:
        minutes, seconds = divmod(round(time.monotonic() - self._begun), 60)
        on, off = self._bold
        print(f"\n[{minutes}:{seconds:02}] {on}{title}{off}", flush=True)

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
            print(wrapped, flush=True)

    def verified(self, fact: str) -> None:
        """Prints the result of a check, and keeps it for the summary."""
        self._verified.append(f"ok: {fact}")
        self.lines(self._verified[-1])

    def summary(self) -> None:
        self.heading("Verified on real kernels")
        self.lines("\n".join(self._verified))
