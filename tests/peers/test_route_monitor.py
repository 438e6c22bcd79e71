"""Route checks neither burden a host nor mistake its failure for the network's."""

import asyncio

from vastskyd.model.state.route_faults import Symptom
from vastskyd.ports.route_monitor import Route, RouteMonitor

ROUTE = Route("b", ("192.0.2.2",), 8884)


class Network:
    """The peers and the clock of a host during 30 s."""

    def __init__(self, finding):
        self.finding, self.now_s, self.checks, self.changes_s = finding, 0.0, 0, []
        self.monitor = RouteMonitor("a", ("192.0.2.1",), self, self)
        self.monitor.changed = lambda: self.changes_s.append(self.now_s)

    async def run(self, *, is_needed=True):
        self.monitor.suspect(ROUTE)
        while self.now_s < 30:
            if is_needed:
                self.monitor.suspect(ROUTE)
            await asyncio.sleep(0)
        await self.monitor.stop()
        return self

    async def check_route(self, *_, large):
        self.checks += 1
        await self.sleep(2 if self.finding else 0.1)
        return self.finding

    def monotonic_s(self):
        return self.now_s

    async def sleep(self, seconds):
        self.now_s += seconds
        await asyncio.sleep(0)


async def test_checks_do_not_fill_the_backlog_of_a_hung_daemon():
    assert (await Network(None).run()).checks <= 8


async def test_a_routine_check_waits_until_a_dead_hosts_session_would_have_ended():
    assert 15 < (await Network((Symptom.SILENT, 0)).run(is_needed=False)).changes_s[0] < 25
    assert (await Network((Symptom.SILENT, 0)).run()).changes_s == [4]
