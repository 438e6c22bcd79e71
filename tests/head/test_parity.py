"""Tests which actions a head plans for a parity array and its journal."""

from dataclasses import dataclass, replace
from typing import Any

import pytest
from msgspec import structs

from tests.head.stack_fixtures import AWAY, BEHIND, EPOCH, IN, JOIN, VOLUME, Stack, device, extent
from vastskyd.head.observer import stacks_in
from vastskyd.head.planning.actions import (
    Action,
    AddMember,
    CloseGates,
    Connect,
    DisconnectInitiators,
    EndWriters,
    FailLegIo,
    FailMember,
    HoldLegIo,
    MakeWritable,
    MapVolume,
    StopArray,
    StopQueueing,
    UnmapVolume,
)
from vastskyd.head.planning.assembly import Plan, plan_volume
from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.head.planning.parity_actions import (
    AssembleParity,
    CreateParity,
    FailParityIo,
    ResumeSync,
)
from vastskyd.head.planning.teardown import plan_teardown
from vastskyd.model.cluster.parity import Parity, array_number
from vastskyd.model.cluster.records import Layout
from vastskyd.model.device_names import LegName
from vastskyd.model.state.desired_state import HeadDesiredState, LayoutChangeSpec, VolumeSpec
from vastskyd.model.state.reported_state import HeadReportedState, VolumeCondition
from vastskyd.node.local_view import local_volumes
from vastskyd.ports.md import MdArray

JOURNAL = 5000
ARRAY, LOG = "/dev/md1", "/dev/md2"
WHOLE = Stack((IN,) * 5)
STARTING = replace(WHOLE, exposed=False)


@dataclass(frozen=True)
class WithParity:
    """The first two legs of `stack` are the journal's. `array` and `journal` override fields of the
    two arrays; None leaves one out."""

    stack: Stack
    array: dict[str, Any] | None
    journal: dict[str, Any] | None
    parity_legs: int = 1

    @property
    def parity(self) -> Parity:
        data_legs = len(self.stack.states) - 2 - self.parity_legs
        return Parity(data_legs=data_legs, parity_legs=self.parity_legs, journal=JOURNAL)

    def spec(self) -> VolumeSpec:
        spec = self.stack.spec()
        (both,) = spec.segments
        log = structs.replace(
            both, index=JOURNAL, legs=both.legs[:2], layout=Layout.RAID1, copies=2
        )
        return structs.replace(
            spec,
            layout=Layout.RAID5 if self.parity_legs == 1 else Layout.RAID6,
            copies=self.parity.legs,
            segments=(structs.replace(both, legs=both.legs[2:], parity=self.parity),),
            journals=(log,),
        )

    def observed(self) -> ObservedDevices:
        seen = self.stack.observed()
        (both,) = seen.arrays.values()
        ours = {"dm-0", "dm-1"}

        def part(names: set[str], **fields: Any) -> MdArray:
            members = {name: state for name, state in both.members.items() if name in names}
            return structs.replace(both, members=members, quick=frozenset(), **fields)

        arrays = {}
        if self.journal is not None:
            arrays[VOLUME, JOURNAL] = part(ours, device=LOG, raid_devices=2, **self.journal)
        if self.array is not None:
            arrays[VOLUME, array_number(0, self.parity)] = part(
                both.members.keys() - ours,
                device=ARRAY,
                level=4 + self.parity_legs,
                raid_devices=self.parity.legs,
                **self.array,
            )
        legs = {
            key: structs.replace(leg, name=name(int(key, 16))) for key, leg in seen.legs.items()
        }
        return replace(seen, arrays=arrays, legs=legs)

    def plan(self, spec: VolumeSpec | None = None) -> Plan:
        failures = {extent(number): AWAY for number in self.stack.dead}
        return plan_volume(spec or self.spec(), self.observed(), failures, ())

    def actions(self, spec: VolumeSpec | None = None) -> list[Action]:
        return [each for each in self.plan(spec).actions if not isinstance(each, Connect)]

    def kinds(self, spec: VolumeSpec | None = None) -> list[type]:
        return [type(each) for each in self.actions(spec)]


def name(number: int) -> LegName:
    return LegName(VOLUME, JOURNAL if number < 2 else 0, extent(number), EPOCH)


def running(stack: Stack, parity_legs: int = 1, **array: Any) -> WithParity:
    return WithParity(stack, array, {}, parity_legs)


def test_the_journal_becomes_writable_before_the_array_starts() -> None:
    assert WithParity(STARTING, None, {"read_only": True}).actions() == [MakeWritable(LOG)]
    (start,) = WithParity(STARTING, None, {}).actions()
    assert isinstance(start, AssembleParity)
    assert (start.legs, start.journal) == ((device(2), device(3), device(4)), LOG)


def test_the_journal_stays_read_only_until_its_missing_copy_is_recorded() -> None:
    short = WithParity(replace(STARTING, there=(1, 2, 3, 4)), None, {"read_only": True})
    assert short.actions() == []
    status = short.plan().status
    assert status is not None
    assert status.message.startswith("the journal of segment 0: waiting for the manager")


def test_the_replay_waits_until_the_copies_of_the_journal_are_equal() -> None:
    assert WithParity(STARTING, None, {"sync_action": "resync"}).actions() == []


@pytest.mark.parametrize(("there", "kinds"), [((2,), []), ((2, 3), [CreateParity])])
def test_an_array_is_created_on_a_quorum(there: tuple[int, ...], kinds: list[type]) -> None:
    new = WithParity(replace(STARTING, there=(0, 1, *there)), None, {})
    spec = new.spec()
    segments = (structs.replace(spec.segments[0], initialised=False),)
    assert new.kinds(structs.replace(spec, segments=segments)) == kinds


def test_the_volume_is_mapped_onto_the_parity_array_only() -> None:
    (mapped,) = running(STARTING).actions()
    assert isinstance(mapped, MapVolume)
    assert [part.device for part in mapped.parts] == [ARRAY]


def test_a_leg_is_dropped_while_a_quorum_works() -> None:
    assert running(replace(WHOLE, dead=(4,))).actions() == [
        StopQueueing(name(4)),
        FailMember(ARRAY, device(4)),
    ]
    raid6 = running(Stack((IN,) * 7, dead=(5, 6)), parity_legs=2)
    assert raid6.actions() == [StopQueueing(name(5))]


@pytest.mark.parametrize(
    "stack",
    [
        replace(WHOLE, dead=(3, 4)),
        Stack((IN, IN, IN, IN, JOIN), dead=(3,)),
        Stack((IN, IN, IN, IN, BEHIND), used=(0, 1, 2, 4), there=(0, 1, 2, 4), dead=(4,)),
    ],
    ids=["two are unreachable", "one is only joining", "md relies on a rebuilt one"],
)
def test_no_leg_is_dropped_below_the_quorum(stack: Stack) -> None:
    assert running(stack).actions() == []


def test_md_gets_no_command_while_the_journal_queues() -> None:
    assert running(replace(WHOLE, dead=(0, 4))).actions() == [StopQueueing(name(4))]


def test_legs_are_added_one_at_a_time_and_their_rebuild_is_resumed() -> None:
    two = Stack((*(IN,) * 5, BEHIND, BEHIND), used=(0, 1, 2, 3, 4))
    assert running(two, 2).kinds() == [AddMember]
    one = replace(two, used=(0, 1, 2, 3, 4, 5), filling=(5,))
    assert running(one, 2, paused=True).actions() == [ResumeSync(ARRAY)]
    assert running(one, 2).actions() == []


def test_an_array_that_may_have_missed_a_part_of_the_replay_starts_again() -> None:
    returned = running(replace(STARTING, released=(4,)), read_only=True)
    assert returned.actions() == [StopArray(ARRAY)]


def test_a_broken_array_is_reported_as_failed() -> None:
    broken = running(replace(WHOLE, faulty=(3, 4)), broken=True)
    status = broken.plan().status
    assert status is not None
    assert status.condition is VolumeCondition.FAILED
    assert broken.actions() == []


def test_a_forced_teardown_holds_all_legs_before_it_fails_any() -> None:
    actions = plan_teardown(VOLUME, running(WHOLE).observed(), {}, force=True)
    assert [type(each) for each in actions] == [
        DisconnectInitiators,
        *[HoldLegIo] * 5,
        EndWriters,
        CloseGates,
        *[FailLegIo] * 5,
        FailParityIo,
        UnmapVolume,
    ]


def test_a_forced_teardown_ends_the_reads_of_a_read_only_array() -> None:
    """udev reads an array as soon as it is assembled."""
    observed = running(STARTING, read_only=True).observed()
    actions = plan_teardown(VOLUME, observed, {}, force=True)
    assert actions[-2:] == (FailParityIo(ARRAY), StopArray(ARRAY))


def test_the_journal_stops_last() -> None:
    for array, stopped in (({}, ARRAY), (None, LOG)):
        observed = WithParity(STARTING, array, {}).observed()
        assert plan_teardown(VOLUME, observed, {}, force=False) == (StopArray(stopped),)


def test_a_detach_does_not_write_the_journal_without_a_quorum() -> None:
    stalled = running(replace(STARTING, dead=(0,)))
    kinds = stalled.kinds(structs.replace(stalled.spec(), attached=False))
    assert kinds == [*[HoldLegIo] * 5, CloseGates, *[FailLegIo] * 5, FailParityIo, StopArray]


def test_a_released_array_and_its_journal_are_stopped() -> None:
    spec = structs.replace(WHOLE.spec(), segments=(), exposed=False)
    for array, stopped in (({}, ARRAY), (None, LOG)):
        actions = WithParity(STARTING, array, {}).actions(spec)
        assert [each for each in actions if isinstance(each, StopArray)] == [StopArray(stopped)]
        assert StopQueueing(name(0)) in actions[: actions.index(StopArray(stopped))]


@pytest.mark.parametrize(("dead", "broken"), [((0,), False), ((0, 1), True)])
def test_a_change_is_given_up_without_its_journal(dead: tuple[int, ...], broken: bool) -> None:
    target = running(replace(WHOLE, dead=dead))
    spec = target.spec()
    legs = tuple(structs.replace(leg, state=JOIN) for leg in spec.segments[0].legs)
    change = LayoutChangeSpec(layout=Layout.RAID5, legs=legs, parity=target.parity)
    old = structs.replace(
        spec.segments[0], layout=Layout.RAID1, parity=None, legs=(), change=change
    )
    status = target.plan(structs.replace(spec, segments=(old,))).status
    assert status is not None
    assert [leg.broken for leg in status.segments[0].change] == [broken] * 3


def test_the_inventory_lists_the_array_and_its_journal() -> None:
    (stack,) = stacks_in(running(replace(WHOLE, faulty=(1, 4))).observed())
    assert {each.index: each.in_sync for each in stack.segments} == {
        0: (extent(2), extent(3)),
        JOURNAL: (extent(0),),
    }


@pytest.mark.parametrize(
    ("dead", "text"), [((3, 4), "enough up-to-date legs"), ((0,), "the leg on s0")]
)
def test_the_head_explains_what_writes_wait_for(dead: tuple[int, ...], text: str) -> None:
    stalled = running(replace(WHOLE, dead=dead))
    status = stalled.plan().status
    assert status is not None
    desired, report = (
        HeadDesiredState(volumes=(stalled.spec(),)),
        HeadReportedState(volumes=(status,)),
    )
    (local,) = local_volumes(desired, report, connected=True)
    assert text in local.message
