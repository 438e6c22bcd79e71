"""Defines the interface that each layout implements for the head."""

from abc import ABC, abstractmethod
from collections.abc import Mapping
from dataclasses import dataclass, field

import msgspec

from vastskyd.head.planning.actions import Action, Connect, DeviceAction, Disconnect, UnmapLeg
from vastskyd.head.planning.observed import LegFailure, ObservedDevices, ObservedSegment
from vastskyd.model.cluster.parity import Parity, is_journal
from vastskyd.model.ids import ExtentId, VolumeId
from vastskyd.model.state.desired_state import SegmentSpec, VolumeSpec
from vastskyd.model.state.reported_state import VolumeCause


@dataclass
class Draft:
    """A volume's plan under construction.

    `failures` are legs that have timed out or returned errors. `awaited` are unconnected legs whose
    timeout has not expired. `waits_for` says why the volume cannot be used yet. `journals` are
    keyed by index. `is_target`: the only segment of `spec` stands for a layout change's new legs.
    """

    spec: VolumeSpec
    observed: ObservedDevices
    failures: Mapping[ExtentId, LegFailure]
    awaited: frozenset[ExtentId]
    actions: list[Action] = field(default_factory=list)
    waits_for: str = ""
    journals: Mapping[int, ObservedSegment] = field(default_factory=dict)
    is_target: bool = False
    cause: VolumeCause | None = None  # of `waits_for`

    def wait(self, reason: str, cause: VolumeCause | None = None) -> None:
        if not self.waits_for:
            self.waits_for, self.cause = reason, cause

    def wait_for(self, segment: SegmentSpec, reason: str, cause: VolumeCause | None = None) -> None:
        """Names the segment or journal. The volume never waits for a layout change's journal."""
        if not is_journal(segment.index):
            self.wait(f"segment {segment.index}: {reason}", cause)
        elif not self.waits_for:
            for each in self.spec.segments:
                if each.parity is not None and each.parity.journal == segment.index:
                    self.wait(f"the journal of segment {each.index}: {reason}", cause)

    def only_connects(self) -> bool:
        """Returns whether all planned actions run in the background."""
        return all(isinstance(action, Connect | Disconnect) for action in self.actions)


class ComparableSegment(msgspec.Struct, frozen=True):
    """A segment whose copies can be compared: its array's device, and its legs' devices by extent.
    `length_bytes` is the length of the volume's data. With `parity`, only md can compare them."""

    array: str
    length_bytes: int
    legs: tuple[tuple[ExtentId, str], ...]
    parity: Parity | None = None


class SegmentLayout(ABC):
    """Plans the devices of one layout's segments. Nothing here changes a device.

    The default implementations suit a layout without redundancy.
    """

    @abstractmethod
    def observe(
        self,
        volume: VolumeSpec,
        spec: SegmentSpec,
        observed: ObservedDevices,
        failures: Mapping[ExtentId, LegFailure],
    ) -> ObservedSegment:
        """Returns the segment's observed devices, and the status of each of its legs."""

    @abstractmethod
    def drop_legs(self, draft: Draft, segment: ObservedSegment) -> None:
        """Plans the removal of legs that have failed or should leave."""

    @abstractmethod
    def build(self, draft: Draft, segment: ObservedSegment) -> None:
        """Plans the segment's device from the connected legs, and adds further legs to it."""

    @abstractmethod
    def device(self, segment: ObservedSegment, observed: ObservedDevices) -> str | None:
        """Returns the device that holds the segment's data between its guards, if it exists."""

    def unused_legs(self, spec: VolumeSpec, observed: ObservedDevices) -> tuple[UnmapLeg, ...]:
        """Returns the actions that remove the devices of replaced or lost legs."""
        return ()

    def tear_down(
        self, volume: VolumeId, observed: ObservedDevices, segment: int | None = None
    ) -> tuple[DeviceAction, ...]:
        """Returns the actions that remove the devices above the volume's legs, for all segments or
        for the one with this `array_number`. The volume need not be in the desired state.
        """
        return ()

    def fail_io(
        self, volume: VolumeId, observed: ObservedDevices, segment: int | None = None
    ) -> tuple[DeviceAction, ...]:
        """Returns the actions that fail the I/O held by the layout itself, after the legs of the
        volume or of one segment have failed.
        """
        return ()

    def comparable(
        self, volume: VolumeSpec, segment: SegmentSpec, observed: ObservedDevices
    ) -> ComparableSegment | None:
        """Returns what a scrub compares, None if a copy is missing or out of date."""
        return None
