"""Builds the desired and observed device stack of a volume."""

from dataclasses import dataclass

from vastskyd.head.planning.actions import Action, Connect, FailMember
from vastskyd.head.planning.assembly import Plan, plan_volume
from vastskyd.head.planning.observed import LegFailure, ObservedDevices, ObservedLeg, ObservedVolume
from vastskyd.model.cluster.records import Encryption, Layout, LegState
from vastskyd.model.device_names import LegName, PathName, array_uuid, volume_dm_name
from vastskyd.model.ids import ExtentId, NodeId, VolumeId
from vastskyd.model.segment_layout import extent_length
from vastskyd.model.state.desired_state import Endpoint, LegSpec, SegmentSpec, VolumeSpec
from vastskyd.model.units import MIB
from vastskyd.ports.md import MdArray, MemberState
from vastskyd.ports.transport import LegPath

VOLUME = VolumeId("a" * 24)
EPOCH = 3
SIZE = 16 * MIB
AWAY = LegFailure(broken=False, message="no path for 5 s or longer")
IN, JOIN, BEHIND = LegState.IN_SYNC, LegState.JOINING, LegState.BEHIND


def extent(number: int) -> ExtentId:
    return ExtentId(f"{number:016x}")


def device(number: int) -> str:
    return f"/dev/dm-{number}"


def path(number: int) -> str:
    return f"nbd{number}"


@dataclass(frozen=True)
class Stack:
    """The devices of one segment on a head. `used` has the legs in the array, `dead` those without
    a path, `there` those with a device (None: all). `leaving` is the leg that another one replaces;
    there is then one more than `copies`."""

    states: tuple[LegState, ...]
    used: tuple[int, ...] | None = None
    dead: tuple[int, ...] = ()
    there: tuple[int, ...] | None = None
    array: bool = True
    exposed: bool = True
    read_only: bool = False
    epoch: int = EPOCH
    initialised: bool = True
    waited: bool = True
    faulty: tuple[int, ...] = ()
    released: tuple[int, ...] = ()
    filling: tuple[int, ...] = ()
    leaving: int | None = None
    copies: int | None = None
    places: int = 0
    syncing: bool = False
    frozen: bool = False
    slow_bitmap: bool = False
    local: int | None = None
    write_mostly: tuple[int, ...] = ()
    rotating: bool = False

    def spec(self) -> VolumeSpec:
        legs = tuple(
            LegSpec(
                extent=extent(number),
                node=NodeId(f"s{number}"),
                state=state,
                local=False,
                endpoints=(Endpoint(network=0, address=f"10.0.0.{number}", port=10810),),
                export_name="x",
                length_bytes=extent_length(SIZE, with_array=True),
                leaving=number == self.leaving,
            )
            for number, state in enumerate(self.states)
        )
        segment = SegmentSpec(index=0, length_bytes=SIZE, initialised=self.initialised, legs=legs)
        return VolumeSpec(
            id=VOLUME, name="v", size_bytes=SIZE, copies=self.copies or len(self.states),
            layout=Layout.RAID1, epoch=EPOCH, attached=True, encryption=Encryption.NONE,
            segments=(segment,),
        )  # fmt: skip

    def observed(self) -> ObservedDevices:
        numbers = range(len(self.states))
        there = tuple(numbers) if self.there is None else self.there
        used = there if self.used is None else self.used
        legs = {
            extent(number): ObservedLeg(
                LegName(VOLUME, 0, extent(number), self.epoch),
                device(number),
                (path(number),),
                frozenset({path(number)} if number in self.dead else ()),
                queues_io=number not in self.released,
            )
            for number in there
        }
        members = {
            f"dm-{n}": MemberState.FAULTY
            if n in self.faulty
            else MemberState.RECOVERING
            if n in self.filling
            else MemberState.IN_SYNC
            for n in used
        }
        places = self.places or self.copies or len(self.states)
        total = SIZE if self.syncing else 0
        array = MdArray(
            "/dev/md9", array_uuid(VOLUME, 0), members, True, places, self.read_only,
            "frozen" if self.frozen else "idle", 0, total, slow_bitmap=self.slow_bitmap,
            write_mostly=frozenset(f"dm-{n}" for n in self.write_mostly),
            quick=frozenset(() if self.rotating else members),
        )  # fmt: skip
        volume = ObservedVolume(volume_dm_name("v"), "/dev/dm-99", VOLUME, self.epoch, 1)
        return ObservedDevices(
            legs,
            {(VOLUME, 0): array} if self.array else {},
            {VOLUME: volume} if self.exposed else {},
            tuple(
                LegPath(
                    f"/dev/{path(n)}",
                    PathName(extent(n), self.epoch, -1 if n == self.local else 0),
                    n not in self.dead,
                )
                for n in there
            ),
        )

    def awaited(self) -> frozenset[ExtentId]:
        missing = set(range(len(self.states))) - set(self.there or range(len(self.states)))
        return frozenset(() if self.waited else map(extent, missing))

    def plan(self) -> Plan:
        failures = {extent(number): AWAY for number in self.dead}
        return plan_volume(self.spec(), self.observed(), failures, (), awaited=self.awaited())

    def actions(self) -> list[Action]:
        """Returns the planned actions, except for attempts to connect."""
        return [action for action in self.plan().actions if not isinstance(action, Connect)]


def dropped(stack: Stack) -> list[str]:
    return [action.leg for action in stack.actions() if isinstance(action, FailMember)]
