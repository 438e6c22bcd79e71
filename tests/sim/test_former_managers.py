"""The status asks for a new CA when a host that has held its key is no longer trusted."""

import pytest

from tests.sim import runs
from tests.sim.certified import FIRST_CA, CertifiedCluster
from tests.sim.fixtures.majorities import copied, power_cut, recover_on
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.records import JOINING_ROLES, Role
from vastskyd.model.protocol.peer_requests import Join

SHAPE = dict.fromkeys("abc", (tuple(Role), 0)) | {"d": (JOINING_ROLES, 0)}


async def exposures(cluster: CertifiedCluster) -> list[str]:
    return [
        each for each in (await cluster.ask(requests.ShowStatus())).problems if "CA key" in each
    ]


async def remove(cluster: CertifiedCluster, name: str) -> None:
    done = await cluster.ask(requests.RemoveNode(node=name))
    assert list(done.warnings) == await exposures(cluster)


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


@pytest.mark.parametrize("leave", [remove, restrict, reinstall, lose_in_a_rebuild])
def test_status_asks_for_a_new_ca_until_it_is_renewed(leave) -> None:
    async def main() -> None:
        cluster = CertifiedCluster(0, SHAPE)
        await cluster.until("the CA is known", 300, lambda: cluster.state().the_cluster().ca.ends_s)
        job = (await cluster.ask(requests.SetManagers(managers=("a",)))).job.id
        await cluster.until(
            "one manager", 300, lambda: cluster.state().jobs[job].state is not JobState.RUNNING
        )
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
