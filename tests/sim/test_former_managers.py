"""The cluster gets a new CA, or asks for one, when a holder of its key is no longer trusted."""

import asyncio

import pytest

from tests.sim import runs
from tests.sim.certified import FIRST_CA, CertifiedCluster
from tests.sim.fixtures.majorities import copied, power_cut, recover_on
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.records import JOINING_ROLES, Role
from vastskyd.model.errors import BusyError
from vastskyd.model.protocol.peer_requests import Join

SHAPE = dict.fromkeys("abc", (tuple(Role), 0)) | {"d": (JOINING_ROLES, 0)}


async def exposures(cluster: CertifiedCluster) -> list[str]:
    return [
        each for each in (await cluster.ask(requests.ShowStatus())).problems if "CA key" in each
    ]


async def remove(cluster: CertifiedCluster, name: str) -> None:
    await cluster.ask(requests.RemoveNode(node=name))


async def restrict(cluster: CertifiedCluster, name: str) -> None:
    await cluster.ask(requests.SetNode(node=name, roles=(Role.STORAGE,)))


async def switch_off(cluster: CertifiedCluster, name: str) -> None:
    async def is_offline() -> bool:
        return (await cluster.ask(requests.ListNodes(node=name))).nodes[0].state != "online"

    cluster.world.power_cut(name)
    await cluster.until("it is offline", 60, is_offline)


async def reinstall(cluster: CertifiedCluster, name: str) -> None:
    await switch_off(cluster, name)
    token, old = (
        await cluster.ask(requests.CreateToken(roles=JOINING_ROLES)),
        cluster.state().nodes[name],
    )
    join = Join(
        secret=token.token, node=name, roles=(), addresses=old.addresses, port=old.port, rack="",
        csr_pem="new key", replace=True,
    )  # fmt: skip
    await cluster.members["a"].manager.admit(join)
    cluster.power_on(name)


async def lose_in_a_rebuild(cluster: CertifiedCluster, name: str) -> None:
    await switch_off(cluster, name)
    await cluster.ask(requests.BeginRecovery())
    await cluster.ask(requests.FinishRecovery(without_missing=True))
    if name in cluster.state().nodes:
        await remove(cluster, name)


async def with_one_manager() -> CertifiedCluster:
    cluster = CertifiedCluster(0, SHAPE)
    await cluster.until("the CA is known", 300, lambda: cluster.state().the_cluster().ca.ends_s)
    job = (await cluster.ask(requests.SetManagers(managers=("a",)))).job.id
    await cluster.until(
        "one manager", 300, lambda: cluster.state().jobs[job].state is not JobState.RUNNING
    )
    return cluster


async def until_renewed(cluster: CertifiedCluster) -> None:
    async def asks_for_a_backup() -> bool:
        events = (await cluster.ask(requests.ListEvents(limit=1000))).events
        return any(e.severity == "warning" and "cluster backup FILE`" in e.message for e in events)

    await cluster.until("the renewal has ended", 600, asks_for_a_backup)
    assert FIRST_CA.key not in cluster.files["b"].keys
    assert not await exposures(cluster)


def test_removing_a_former_manager_replaces_the_ca() -> None:
    async def main() -> None:
        cluster = await with_one_manager()
        await remove(cluster, "d")
        await cluster.ask(requests.RemoveNode(node="c", dry_run=True))
        assert not cluster.state().the_cluster().ca.wanted
        (warning,) = (await cluster.ask(requests.RemoveNode(node="c"))).warnings
        assert "`vastskyctl cluster backup FILE`" in warning
        await cluster.ask(requests.RenewCa())  # as the scripts of earlier releases do
        with pytest.raises(BusyError):
            await cluster.ask(requests.RenewCa())
        await until_renewed(cluster)

    runs.run(main(), 3000)


def test_asking_for_the_renewal_after_removing_two_managers_revokes_the_tokens() -> None:
    async def main() -> None:
        cluster = await with_one_manager()
        for name in "bc":
            await switch_off(cluster, name)
        for name in "bc":
            await remove(cluster, name)
        await cluster.ask(requests.CreateToken(roles=JOINING_ROLES))
        await cluster.ask(requests.RenewCa())
        assert not cluster.state().secrets

    runs.run(main(), 3000)


def test_removing_a_manager_that_a_rebuild_has_missed_replaces_the_ca() -> None:
    async def main() -> None:
        cluster = await with_one_manager()
        await lose_in_a_rebuild(cluster, "c")
        await until_renewed(cluster)

    runs.run(main(), 3000)


def test_renewal_after_a_reinstallation_waits_for_the_tokens() -> None:
    async def main() -> None:
        cluster = await with_one_manager()
        await cluster.ask(requests.CreateToken(roles=JOINING_ROLES))
        await reinstall(cluster, "c")
        await asyncio.sleep(120)
        assert await exposures(cluster)
        await cluster.ask(requests.RevokeTokens())
        await until_renewed(cluster)
        await cluster.ask(requests.RenewCa())
        assert cluster.state().the_cluster().ca.wanted

    runs.run(main(), 3000)


@pytest.mark.parametrize("leave", [restrict, reinstall])
def test_status_asks_for_a_new_ca_until_it_is_renewed(leave) -> None:
    async def main() -> None:
        cluster = await with_one_manager()
        await leave(cluster, "d")
        assert not await exposures(cluster)
        await leave(cluster, "c")
        problem = "".join(await exposures(cluster))
        assert "former manager c may" in problem
        assert "`vastskyctl cluster renew-ca`" in problem
        await cluster.ask(requests.RenewCa())
        await cluster.until("a new key", 600, lambda: FIRST_CA.key not in cluster.files["b"].keys)
        await leave(cluster, "b")  # it has held only the old key
        assert not await exposures(cluster)

    runs.run(main(), 3000)


def test_managers_of_a_lost_majority_are_remembered() -> None:
    async def main() -> None:
        cluster = CertifiedCluster(0, SHAPE)
        await cluster.until("the CA is known", 300, lambda: cluster.state().the_cluster().ca.ends_s)
        await copied(cluster, "a")
        power_cut(cluster, "b", "c")
        await recover_on(cluster, "a")
        assert cluster.state().the_cluster().former_managers == ("b", "c")

    runs.run(main(), 3000)
