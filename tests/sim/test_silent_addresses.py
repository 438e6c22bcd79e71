"""An address falls silent after TCP has acknowledged all requests, so no transport notices."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.pauses import Writers, measure
from vastskyd.model.cluster.network import ISCSI_PORT
from vastskyd.model.cluster.records import Transport
from vastskyd.simulator import peers
from vastskyd.simulator.kernel import nbd


@pytest.fixture(autouse=True)
def unnoticed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(SimCluster, "transport", Transport.ISCSI)
    monkeypatch.setattr(nbd, "LINK_DEAD_S", 60)


def sessions(writers: Writers) -> set[nbd.NbdBlock]:
    blocks = writers.cluster.world.hosts[writers.head].kernel.blocks.values()
    return {each for each in blocks if isinstance(each, nbd.NbdBlock) and each.alive}


@pytest.mark.parametrize(("networks", "pause_s"), [(1, 3.5), (2, 5)])
def test_all_its_sessions_are_cut_together(networks: int, pause_s: float) -> None:
    async def body(writers: Writers) -> None:
        cluster, before = writers.cluster, sessions(writers)
        on_host = {each for each in before if each._served.host.name == "s1"}
        own = {leg.extent for leg in cluster.state_of("three-0").segments[0].legs}
        (used,) = (each.path_name.network for each in on_host if each.path_name.extent in own)
        writers.slow_down(0.1, "s1")
        write = cluster.spawn(cluster.checker.write(writers.head, "three-0", 0))
        await asyncio.sleep(0.05)
        writers.slow_down(0, "s1")
        for network in (used, 1 - used)[:networks]:
            cluster.world.network.cut_data(writers.head, "s1", network)
        assert await write
        assert writers.longest_s() < pause_s
        cut = before - sessions(writers)
        assert len(cut) > 1
        assert cut == {each for each in on_host if each.path_name.network == used}
        assert networks == 2 or not await writers.lost_legs()

    measure(body, ["three"] * 6)


def test_a_blocked_daemon_port_costs_no_session(monkeypatch: pytest.MonkeyPatch) -> None:
    ports = set()

    async def is_silent(_self: object, _addresses: object, port: int, for_s: float) -> bool:
        ports.add(port)
        return port != ISCSI_PORT and await asyncio.sleep(for_s, True)

    async def body(writers: Writers) -> None:
        before = sessions(writers)
        monkeypatch.setattr(peers.SimPeers, "is_silent", is_silent)
        writers.slow_down(2, "s1")
        assert await writers.cluster.checker.write(writers.head, "three-0", 0)
        assert sessions(writers) == before
        assert ISCSI_PORT in ports

    measure(body, ["three"])
