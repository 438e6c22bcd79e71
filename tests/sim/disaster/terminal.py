"""Runs the real vastskyctl in virtual time.

The command runs in a thread, but never at the same time as the event loop: it hands each request
and each sleep to the loop, and waits for the result. A run therefore stays deterministic.
"""

import asyncio
import contextlib
import io
import os
import shlex
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass
from functools import partial
from queue import SimpleQueue
from types import SimpleNamespace
from unittest.mock import patch

import click

from vastskyd.cli import main, notices
from vastskyd.cli.client import Client
from vastskyd.model.api.requests import Done, JobStarted
from vastskyd.model.errors import VastskyError
from vastskyd.model.record import Record

Daemon = Callable[[Record], Awaitable[Record]]
_Step = Callable[[], Awaitable[object]]

PATIENCE_S = 200.0


@dataclass(frozen=True)
class Result:
    """`confirmed` is the output up to the last question, which was answered with yes."""

    code: int
    output: str
    confirmed: str


async def vastskyctl(daemon: Daemon, arguments: str) -> Result:
    """Runs a command on a terminal. Confirms every question, and types Ctrl-C after PATIENCE_S."""
    return await _Process(daemon, shlex.split(arguments)).run()


class _Stream(io.StringIO):
    def __init__(self, screen: list[str], *, is_terminal: bool) -> None:
        super().__init__()
        self._screen, self._is_terminal = screen, is_terminal
        self.buffer = SimpleNamespace(
            write=lambda data: self.write(data.decode()), flush=self.flush
        )

    def isatty(self) -> bool:
        return self._is_terminal

    def write(self, text: str) -> int:
        count = super().write(text)
        self._screen.append(text)
        return count


class _Process:
    def __init__(self, daemon: Daemon, arguments: list[str]) -> None:
        self._daemon = daemon
        self._arguments = ["--no-ask-password", *arguments]
        self._loop = asyncio.get_running_loop()
        self._screen: list[str] = []
        self._confirmed = ""
        self._steps: SimpleQueue[_Step | BaseException] = SimpleQueue()
        self._answers: SimpleQueue[object] = SimpleQueue()

    async def run(self) -> Result:
        deadline_s = self._loop.time() + PATIENCE_S
        threading.Thread(target=self._main, daemon=True).start()
        with patch.dict(os.environ, TERM="dumb"):
            step = self._resume(None)
            try:
                while callable(step) and self._loop.time() < deadline_s:
                    try:
                        answer = await step()
                    except VastskyError as error:
                        answer = error
                    step = self._resume(answer)
            finally:
                while callable(step):
                    step = self._resume(KeyboardInterrupt())
        if not isinstance(step, SystemExit):
            raise step
        return Result(int(step.code or 0), "".join(self._screen), self._confirmed)

    def _resume(self, answer: object) -> _Step | BaseException:
        with self._environment():
            self._answers.put(answer)
            return self._steps.get()

    @contextlib.contextmanager
    def _environment(self) -> Iterator[None]:
        terminal = _Stream(self._screen, is_terminal=True)
        errors = _Stream(self._screen, is_terminal=False)  # a progress bar has its own thread
        with (
            patch.multiple(sys, stdin=terminal, stdout=terminal, stderr=errors),
            patch.multiple(time, sleep=self._sleep, monotonic=self._loop.time),
            patch.object(notices, "is_attended", lambda: True),
            patch.object(Client, "_ask", self._ask),
            patch.object(click, "confirm", self._confirm),
            patch.object(main, "clean_up_on_sigterm", contextlib.nullcontext),
        ):
            yield

    # --- in the command's thread ----------------------------------------------------------------

    def _main(self) -> None:
        self._answers.get()
        try:
            main.main(self._arguments, prog_name="vastskyctl")
        except BaseException as end:  # noqa: BLE001 - `run` raises it
            self._steps.put(end)

    def _wait_for(self, step: _Step) -> object:
        self._steps.put(step)
        if isinstance(answer := self._answers.get(), BaseException):
            raise answer
        return answer

    def _ask(self, request: Record, interactive: bool) -> object:
        answer = self._wait_for(partial(self._daemon, request))
        if isinstance(answer, JobStarted) and getattr(request, "dry_run", False):  # as over D-Bus
            return Done(
                changed=answer.changed,
                warnings=answer.warnings,
                important_warnings=answer.important_warnings,
                planned_changes=answer.planned_changes,
            )
        return answer

    def _sleep(self, duration_s: float) -> None:
        self._wait_for(partial(asyncio.sleep, duration_s))

    def _confirm(self, question: str, **_: object) -> bool:
        self._screen.append(f"{question} [y/N]: y\n")
        self._confirmed = "".join(self._screen)
        return True
