"""Certificates and the CA take the place of others while daemons die at any moment."""

import asyncio
import random
from contextlib import suppress

import msgspec
import pytest

from tests.sim import runs
from tests.sim.certified import FIRST_CA, CertifiedCluster, FakeCa
from tests.sim.cluster import THREE_MANAGERS, TOGETHER
from tests.sim.fixtures.fault_plans import RandomFaults
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.ca_change import CaStep
from vastskyd.model.errors import NotLeadingError
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol.certificates import CA_LIFE_S, NODE_LIFE_S, ClusterCas
from vastskyd.simulator import loop
from vastskyd.simulator.faults import FaultKind

LIMIT_S = 20_000.0
CALM_S = 900.0


def stormy(seed: int) -> RandomFaults:
    odds = {FaultKind.CRASH: 0.004, FaultKind.FAIL: 0.004, FaultKind.DELAY: 0.02}
    return RandomFaults(random.Random(f"{seed}:faults"), odds, until_s=CALM_S)


async def no_stranger(cluster: CertifiedCluster) -> None:
    """All can talk to each other, at every moment."""
    while True:
        assert not cluster.strangers()
        await asyncio.sleep(0.01)


@pytest.mark.parametrize("seed", long_except(range(6), 0))
def test_the_ca_is_replaced_though_daemons_die_at_any_moment(seed: int) -> None:
    async def main() -> None:
        cluster = CertifiedCluster(seed, TOGETHER, stormy(seed))
        watching = asyncio.create_task(no_stranger(cluster))
        await cluster.until("certificates are looked at", 60, lambda: len(cluster.files) == 3)
        # An export server that runs knows the CA that there was when it started.
        cluster.files["n2"].serve(NodeId("n3"))
        await cluster.ask(requests.RenewCa())
        first = cluster.cas.signing

        def is_replaced() -> bool:
            trusted = {files.trusted for files in cluster.files.values()}
            now = cluster.cas
            return (
                now.signing.key != first.key
                and now.step is CaStep.NONE
                and trusted == {now.trusted}
            )

        await cluster.until("the CA is another", 3000, is_replaced)
        await cluster.until(
            "all is said", 60, lambda: cluster.state().the_cluster().ca.step is CaStep.NONE
        )
        new = cluster.cas.signing.key
        assert new in cluster.files["n2"].servers[NodeId("n3")][1]
        assert {files.issued.ca for files in cluster.files.values()} == {
            cluster.cas.signing.fingerprint
        }
        assert not watching.done()
        watching.cancel()

    runs.run(main(), LIMIT_S)


def renewal_has_ended(cluster: CertifiedCluster) -> bool:
    ca = cluster.state().the_cluster().ca
    return not ca.wanted and ca.step is CaStep.NONE


def shared_ca(cluster: CertifiedCluster) -> ClusterCas:
    return msgspec.json.decode(cluster.state().authority["ca"].texts["cas"], type=ClusterCas)


@pytest.mark.parametrize("seed", long_except(range(12), 0))
@pytest.mark.parametrize("faults", [lambda _: None, stormy], ids=["calm", "stormy"])
def test_ca_renewal_survives_changes_of_the_leader(faults, seed: int) -> None:
    """Each step restarts all etcd members, and so may end the leader's term."""

    async def main() -> None:
        cluster = CertifiedCluster(seed, THREE_MANAGERS, faults(seed))
        watching = asyncio.create_task(no_stranger(cluster))
        await cluster.until("the CA is shared", 300, lambda: cluster.state().authority)
        await cluster.ask(requests.RenewCa())

        def trusted_keys() -> set[str]:
            return {key for files in cluster.files.values() for key in files.keys}

        await cluster.until("the renewal has ended", 3000, lambda: renewal_has_ended(cluster))
        assert FIRST_CA.pem not in shared_ca(cluster).trusted
        await cluster.until("only one CA is trusted", 300, lambda: len(trusted_keys()) == 1)
        assert trusted_keys() != {FIRST_CA.key}
        assert not watching.done()
        watching.cancel()

    runs.run(main(), LIMIT_S)


def test_step_of_an_earlier_term_does_not_replace_the_shared_ca(monkeypatch) -> None:
    begin, stalled, released = FakeCa.begin, [], asyncio.Event()

    async def begin_on_a_stalled_disk(ca: FakeCa, *, new_key: bool) -> None:
        if not stalled:
            stalled.append(ca._door.host)
            await released.wait()
        await begin(ca, new_key=new_key)

    monkeypatch.setattr(FakeCa, "begin", begin_on_a_stalled_disk)

    async def main() -> None:
        cluster = CertifiedCluster(0, THREE_MANAGERS)
        await cluster.until("the CA is shared", 300, lambda: cluster.state().authority)
        await cluster.ask(requests.RenewCa())
        await cluster.until("the leader stalls", 30, lambda: stalled)
        first, shared = stalled[0], cluster.world.shared

        async def has_ended_elsewhere():
            with suppress(NotLeadingError):  # it may win the election after etcd's restart
                await cluster.members[first].manager.hand_over()
            return renewal_has_ended(cluster)

        await cluster.until("the renewal has ended", 3000, has_ended_elsewhere)
        await asyncio.sleep(60)
        renewed = shared_ca(cluster)
        while shared.leader != first:
            await cluster.members[shared.leader].manager.hand_over()
            await asyncio.sleep(10)
        released.set()
        await asyncio.sleep(60)
        assert shared_ca(cluster) == cluster.cas == renewed

    runs.run(main(), LIMIT_S)


@pytest.mark.parametrize("seed", long_except(range(3), 0))
def test_thirty_years_pass_and_all_hosts_still_know_each_other(seed: int) -> None:
    async def main() -> None:
        cluster = CertifiedCluster(seed, TOGETHER, stormy(seed))
        watching = asyncio.create_task(no_stranger(cluster))
        await cluster.until("certificates are looked at", 60, lambda: len(cluster.files) == 3)
        clock = cluster.world.hosts["n1"]
        for _ in range(60):
            cluster.move_calendar(0.5)

            def is_renewed() -> bool:
                now_s = loop.EPOCH_S + asyncio.get_running_loop().time() + clock.skew_s
                lives = [files.issued.life for files in cluster.files.values()]
                known = cluster.state().nodes
                ca_is_due = cluster.cas.signing.life.is_due(CA_LIFE_S, now_s)
                are_due = [life for life in lives if life.is_due(NODE_LIFE_S, now_s)]
                return not (ca_is_due or are_due) and all(
                    known[NodeId(name)].certified_until_s == files.issued.life.ends_s
                    for name, files in cluster.files.items()
                )

            # They look each hour.
            await cluster.until("what is due is renewed", 4 * 3600, is_renewed)
        events = cluster.state().events.values()
        assert not [event for event in events if event.kind == "certificate-ends"]
        assert cluster.made >= 4
        assert cluster.cas.signing.key == "key1"
        assert not watching.done()
        watching.cancel()

    runs.run(main(), 400_000.0)
