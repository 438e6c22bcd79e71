"""Measures work in Python instructions, which unlike time do not depend on the machine's load.

The count for the same code differs between versions of Python. Limits must suit all of them.
"""

import sys
from types import FrameType
from typing import Any, Self


class Instructions:
    """Counts the instructions of the functions that this thread enters in the `with` block."""

    def __init__(self) -> None:
        self.count = 0
        self._previous = sys.gettrace()

    def __enter__(self) -> Self:
        sys.settrace(self._enter_frame)
        return self

    def __exit__(self, *_: object) -> None:
        sys.settrace(self._previous)

    def _enter_frame(self, frame: FrameType, *_: object) -> Any:
        frame.f_trace = self._step
        frame.f_trace_lines, frame.f_trace_opcodes = False, True
        return self._step

    def _step(self, frame: FrameType, event: str, _: object) -> Any:
        self.count += event == "opcode"
        return frame.f_trace
