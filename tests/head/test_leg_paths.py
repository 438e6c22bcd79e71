"""Tests that a leg has one path, and gets another only after the storage host has ended the
first."""

from hypothesis import given
from hypothesis import strategies as st

from vastskyd.head.planning.actions import StopQueueing
from vastskyd.head.planning.leg_paths import choose_path, connect, free_releases, is_spare
from vastskyd.head.planning.observed import ObservedDevices, ObservedLeg, kernel_name
from vastskyd.model.cluster.records import Encryption, Layout, LegState
from vastskyd.model.device_names import LegName, PathName
from vastskyd.model.ids import ExtentId, NodeId, VolumeId
from vastskyd.model.state.desired_state import Endpoint, LegSpec, VolumeSpec
from vastskyd.ports.transport import LegPath

EXTENT = ExtentId("1" * 16)
VOLUME = VolumeId("a" * 24)
EPOCH = 3
LEG = LegSpec(
    extent=EXTENT,
    node=NodeId("s1"),
    state=LegState.IN_SYNC,
    local=False,
    endpoints=tuple(Endpoint(network=n, address=f"10.0.{n}.1", port=10810) for n in range(2)),
    export_name="x",
    length_bytes=1 << 20,
)
SPEC = VolumeSpec(
    id=VOLUME, name="v", size_bytes=1 << 20, copies=1, layout=Layout.LINEAR, epoch=EPOCH,
    attached=True, encryption=Encryption.NONE, segments=(),
)  # fmt: skip


def path(number: int, turn: int, *, alive: bool = True, network: int = 0) -> LegPath:
    return LegPath(f"/dev/nbd{number}", PathName(EXTENT, EPOCH, network, turn), alive)


def observed(
    *paths: LegPath, used: tuple[int, ...] = (), failed: tuple[int, ...] = ()
) -> ObservedDevices:
    names = tuple(f"nbd{number}" for number in used)
    given_up = frozenset(f"nbd{number}" for number in failed)
    leg = ObservedLeg(
        LegName(VOLUME, 0, EXTENT, EPOCH), "/dev/dm-1", names, given_up, queues_io=True
    )
    return ObservedDevices(legs={EXTENT: leg} if used else {}, paths=paths)


def test_a_path_that_works_stays() -> None:
    first, second = path(0, 1), path(1, 1, network=1)
    seen = observed(first, second, used=(0,))
    assert choose_path(SPEC, LEG, seen) == first
    assert is_spare(second, seen)
    assert not is_spare(first, seen)


def test_sent_io_does_not_fail_over_to_the_other_network() -> None:
    """Release 0.2.0 connected two paths at a time."""
    dead, other = path(0, 0, alive=False), path(1, 0, network=1)
    assert choose_path(SPEC, LEG, observed(dead, other, used=(0,))) is None
    assert choose_path(SPEC, LEG, observed(dead, other, used=(0, 1))) == other


def test_connection_opened_after_the_old_one_ended_is_used() -> None:
    dead, new = path(0, 4, alive=False), path(1, 5)
    assert choose_path(SPEC, LEG, observed(dead, new, used=(0,))) == new


def test_a_new_connection_avoids_the_network_that_has_just_died() -> None:
    action = connect(SPEC, LEG, observed(path(0, 4, alive=False), used=(0,)), index=0)
    assert action is not None
    assert action.turn == 5
    assert [endpoint.network for endpoint in action.endpoints] == [1, 0]
    orders = {connect(SPEC, LEG, ObservedDevices(), index).endpoints for index in range(2)}  # type: ignore[union-attr]
    assert len(orders) == 2, "copies use both networks"


paths = st.lists(
    st.builds(
        path,
        st.integers(0, 5),
        st.integers(0, 4),
        alive=st.booleans(),
        network=st.integers(0, 1),
    ),
    max_size=5,
    unique_by=lambda one: one.device,
)


@given(paths, st.sets(st.integers(0, 5), max_size=2), st.sets(st.integers(0, 5)))
def test_write_is_never_retried_on_a_parallel_path(
    there: list[LegPath], used: set[int], failed: set[int]
) -> None:
    seen = observed(*there, used=tuple(used), failed=tuple(failed))
    chosen = choose_path(SPEC, LEG, seen)
    in_table = [one for one in there if kernel_name(one.device) in {f"nbd{n}" for n in used}]
    if chosen is None:
        action = connect(SPEC, LEG, seen, 0)
        assert action is not None
        assert all(action.turn > one.name.turn for one in there)
    else:
        assert chosen.alive
        assert chosen in in_table or all(chosen.name.turn > one.name.turn for one in in_table)
        assert not is_spare(chosen, seen)


def test_release_waits_for_a_batch_that_changes_a_leg_of_its_segment() -> None:
    same, other, busy = (LegName(SPEC.id, n // 2, ExtentId(f"{n:016x}"), 1) for n in (0, 2, 1))
    releases = [StopQueueing(same), StopQueueing(other)]
    assert free_releases(releases, frozenset((busy,))) == [StopQueueing(other)]
