"""Simulates the files in which a head remembers its state until the host reboots."""

from dataclasses import dataclass

from vastskyd.model.ids import ExtentId
from vastskyd.model.state.desired_state import HeadDesiredState
from vastskyd.ports.host import LegStart


@dataclass
class FakeDesiredStateMemory:
    state: HeadDesiredState | None = None

    def read(self) -> HeadDesiredState | None:
        return self.state

    def write(self, state: HeadDesiredState) -> None:
        self.state = state


class FakeLegStartMemory:
    def __init__(self) -> None:
        self._starts: dict[ExtentId, LegStart] = {}

    def read(self) -> dict[ExtentId, LegStart]:
        return dict(self._starts)

    def write(self, extent: ExtentId, start: LegStart | None) -> None:
        if start is None:
            del self._starts[extent]
        else:
            self._starts[extent] = start
