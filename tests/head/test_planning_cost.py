"""The work of planning a volume grows only linearly with its segments."""

from dataclasses import replace

import msgspec

from tests.head.stack_fixtures import IN, VOLUME, Stack
from tests.instructions import Instructions
from vastskyd.head.planning.assembly import plan_volume
from vastskyd.head.planning.observed import ObservedDevices


def instructions(segments: int) -> int:
    """Plans a volume with two copies, whose segments are all running."""
    stack = Stack((IN,) * 2 * segments)
    spec, observed = stack.spec(), stack.observed()
    (whole,), array = spec.segments, observed.arrays[VOLUME, 0]
    members = list(array.members.items())
    parts, arrays, legs = [], {}, {}
    for index in range(segments):
        pair = slice(2 * index, 2 * index + 2)
        parts.append(msgspec.structs.replace(whole, index=index, legs=whole.legs[pair]))
        arrays[VOLUME, index] = msgspec.structs.replace(
            array, members=dict(members[pair]), raid_devices=2
        )
        for leg in whole.legs[pair]:
            seen = observed.legs[leg.extent]
            name = msgspec.structs.replace(seen.name, segment=index)
            legs[leg.extent] = msgspec.structs.replace(seen, name=name)
    spec = msgspec.structs.replace(spec, copies=2, segments=tuple(parts))
    devices: ObservedDevices = replace(observed, arrays=arrays, legs=legs)
    with Instructions() as counted:
        plan_volume(spec, devices, {}, ())
    return counted.count


def test_planning_is_linear_in_the_number_of_segments() -> None:
    assert instructions(128) < 9 * instructions(16)
