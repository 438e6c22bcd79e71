"""No login follows a write that the storage host has not drained."""

import asyncio
from unittest.mock import MagicMock, Mock

import pytest

from vastskyd.head.legs.connections import Connections
from vastskyd.head.legs.restarts import Restarts
from vastskyd.head.planning.actions import Connect
from vastskyd.model.cluster.records import Encryption, Transport
from vastskyd.model.device_names import PathName
from vastskyd.model.state.desired_state import Endpoint
from vastskyd.ports.transport import LegPath

EXTENT, ADDRESS = "a" * 16, "127.0.0.1"
FIRST = PathName(EXTENT, 3, 0, 1)


class Leg:
    """Acts as the initiator and the storage host. `logins` says of each whether it was safe."""

    def __init__(self, transport):
        self._endpoint = Endpoint(network=0, address=ADDRESS, port=1, transport=transport)
        self.sessions, self.logins, self.drains = [], [], 0
        self.is_drained, self.after_drain = True, lambda: None
        self._ended = asyncio.Queue()
        clock = Mock(monotonic_s=lambda: 0.0, sleep=lambda _: asyncio.Event().wait())
        self.connections = Connections(
            (ADDRESS,), 1, self, self, clock, self._ended.put_nowait, MagicMock(), lambda: 1.0,
            Restarts(None),
        )  # fmt: skip

    async def attempt(self, turn):
        self.connections.begin(
            Connect(EXTENT, 3, turn, (self._endpoint,), "x", Encryption.NONE, "s1")
        )
        await asyncio.wait_for(self._ended.get(), 10)
        await self.connections.stop()

    async def reach(self, *_):
        self.is_drained = True
        self.drains += 1
        self.after_drain()
        return None, ADDRESS

    async def paths(self, _):
        return tuple(self.sessions)

    async def disconnect(self, _, *, at_once):
        assert at_once, "the leg holds the disk until it has a new one"
        self.sessions.clear()

    async def connect(self, *_):
        self.logins.append(self.is_drained)


@pytest.mark.parametrize("is_removed", [False, True])
async def test_session_that_iscsid_revives_is_drained_again(is_removed):
    def write_and_fail_again():
        leg.is_drained = not leg.sessions
        if is_removed:
            leg.sessions.clear()

    leg = Leg(Transport.ISCSI)
    leg.sessions, leg.after_drain = [LegPath("/dev/sda", FIRST, False)], write_and_fail_again
    await leg.attempt(turn=2)
    assert leg.logins == [True]


@pytest.mark.parametrize("transport", Transport)
async def test_attempt_that_a_late_login_overtakes_starts_again(transport):
    def use_and_cut_a_late_login():
        if leg.drains == 1:
            leg.connections.note_paths([LegPath("/dev/sda", FIRST, True)])
            leg.is_drained = False

    leg = Leg(transport)
    leg.after_drain = use_and_cut_a_late_login
    await leg.attempt(turn=1)
    await leg.attempt(turn=1)
    assert (leg.logins, leg.drains) == ([True], 2)


@pytest.mark.parametrize("is_listed", [False, True])
async def test_late_login_of_an_earlier_turn_overtakes_too(is_listed):
    """An NVMe controller that is still connecting counts as a dead connection, so it raises the
    turn. It cannot be deleted yet (nvme_sysfs_delete in drivers/nvme/host/sysfs.c)."""

    def use_and_cut_a_late_login():
        if leg.drains == 1:
            leg.connections.note_paths([LegPath("/dev/nvme1n1", FIRST, True)])
            leg.is_drained = False

    leg = Leg(Transport.NVME)
    leg.sessions = [LegPath("/dev/nvme1", FIRST, False)] * is_listed
    leg.after_drain = use_and_cut_a_late_login
    await leg.attempt(turn=2)
    await leg.attempt(turn=2)
    assert (leg.logins, leg.drains) == ([True], 2)


async def test_connection_that_is_being_replaced_does_not_overtake():
    leg = Leg(Transport.NVME)
    leg.sessions = [LegPath("/dev/nvme1n1", FIRST, True)]
    leg.after_drain = lambda: leg.connections.note_paths(leg.sessions)
    await leg.attempt(turn=2)
    assert (leg.logins, leg.drains) == ([True], 1)
