"""A mounted volume's services follow it through changes, detaches and maintenance."""

import asyncio

import pytest

from tests.sim.cluster import POLICY, TUNING, SimCluster
from tests.sim.fixtures.services import IQN
from tests.sim.served import (
    ADDRESS,
    N1,
    N2,
    OTHER_UNIT,
    UNIT,
    WITH_UNITS,
    hosts,
    kernel_of,
    mounted,
    serve,
    served_on,
    service,
    steps_on,
    until_state,
)
from tests.sim.shapes import INSTANT, LARGE_TUNING, simulate, simulated
from vastskyd.head.volume_services import POLL_S
from vastskyd.model.api import requests
from vastskyd.model.cluster.serving import Mount, Serving, Share, ShareUser
from vastskyd.model.errors import ConflictError, InvalidError
from vastskyd.model.units import MIB, TIB
from vastskyd.simulator.faults import Fault, FaultKind

OTHER_ADDRESS = "192.0.2.11/24"
CREATED = Mount(created=True)


@simulated(hosts)
async def test_changes_are_applied_without_stopping(cluster: SimCluster) -> None:
    await mounted(cluster, owner="db")
    history = served_on(cluster, "n2").history
    await serve(cluster, units=(OTHER_UNIT, UNIT), gateway="192.0.2.1")
    assert (await service(cluster)).state == "starting"
    view = await until_state(cluster, "serving")
    assert (view.address, view.owner, view.mount_point) == (ADDRESS, "db", "/srv/vastsky/v")
    assert served_on(cluster, "n2").serving == cluster.state_of("v").serving
    await cluster.do(requests.GrowVolume(volume="v", size_bytes=48 * MIB))
    await cluster.do(requests.CreateSnapshot(volume="v", name="s"))
    await asyncio.sleep(1)
    starts = steps_on(cluster, "n2").starts
    await serve(cluster, mkfs=True)
    await asyncio.sleep(1)
    assert steps_on(cluster, "n2").starts == starts
    with pytest.raises(ConflictError, match="expects volume v at /srv/vastsky/v"):
        await cluster.ask(requests.RenameVolume(volume="v", name="w"))
    await serve(cluster, no_units=True, no_address=True, owner="")
    await cluster.ask(requests.RenameVolume(volume="v", name="w"))
    await cluster.until("renamed", 10, lambda: served_on(cluster, "n2", "w").name == "w")
    served = served_on(cluster, "n2", "w")
    assert (served.size_bytes, served.history) == (48 * MIB, history)
    assert served.serving == Serving(initiators=(), user="", secret="", mount=CREATED)
    assert not cluster.world.plan.times("stop")
    await cluster.ask(requests.StopServing(volume="w"))
    await cluster.until("unmounted", 10, lambda: not kernel_of(cluster, "n2").served)


@simulated(hosts)
async def test_clients_are_admitted_only_after_the_file_system_is_recorded(
    cluster: SimCluster,
) -> None:
    await cluster.create()
    await cluster.attach(head="n2")
    cluster.world.plan.faults["volumes.serve.done"] = Fault(FaultKind.DELAY, 1.0)
    await serve(cluster, address=ADDRESS, units=(UNIT,), mkfs=True)
    await cluster.until("mounted", 5, lambda: served_on(cluster, "n2"))
    cluster.world.kill_daemon("n1", down_s=20)
    await asyncio.sleep(15)
    bare = Serving(initiators=(), user="", secret="", mount=Mount(create=True))
    assert served_on(cluster, "n2").serving == bare
    await until_state(cluster, "serving")
    serving = served_on(cluster, "n2").serving
    assert (serving.address, serving.units, serving.mount) == (ADDRESS, (UNIT,), CREATED)


@simulated(hosts)
async def test_only_other_programs_keep_a_mounted_volume_attached(cluster: SimCluster) -> None:
    await mounted(cluster)
    steps_on(cluster, "n2").programs.append("bash (pid 7)")
    with pytest.raises(AssertionError, match="in use: /srv/vastsky/v is in use by bash"):
        await cluster.detach()
    await until_state(cluster, "serving")
    steps_on(cluster, "n2").programs.clear()
    kernel_of(cluster, "n2").initiators[cluster.state_of("v").id] = ("192.0.2.77",)
    await asyncio.sleep(POLL_S + 1)
    assert (await service(cluster)).clients == 1
    await cluster.detach()
    assert not kernel_of(cluster, "n2").served
    assert (await service(cluster)).state == "stopped"
    cluster.world.plan.seen.clear()
    await asyncio.sleep(60)
    assert not cluster.world.plan.seen, "nothing is polled while nothing is served"


@simulated(hosts)
async def test_maintenance_moves_a_mounted_volume_with_clients(cluster: SimCluster) -> None:
    await mounted(cluster)
    kernel_of(cluster, "n2").initiators[cluster.state_of("v").id] = ("192.0.2.77",)
    job = await cluster.do(requests.MaintainNode(node=N2))
    assert "Still attached" not in job.message
    await until_state(cluster, "serving")
    assert steps_on(cluster, "n1").reachable
    assert not kernel_of(cluster, "n2").served
    assert "head-fenced" not in await cluster.events()


@pytest.mark.long
@simulated(hosts)
async def test_a_clone_and_a_rollback_begin_a_new_history(cluster: SimCluster) -> None:
    await mounted(cluster)
    await cluster.do(requests.CreateSnapshot(volume="v", name="s"))
    await cluster.do(requests.CloneVolume(volume="v", name="c"))
    assert (await cluster.volume("c")).service is None
    await serve(cluster, "c", address=OTHER_ADDRESS)
    await cluster.attach("c", "n2")
    await until_state(cluster, "serving", "c")
    histories = {served_on(cluster, "n2", name).history for name in "vc"}
    for rolls_back in (False, True, True):
        await cluster.detach()
        if rolls_back:
            await cluster.ask(requests.RollBackVolume(volume="v", snapshot="s"))
        await cluster.attach(head="n1")
        await until_state(cluster, "serving")
        assert (served_on(cluster, "n1").history not in histories) == rolls_back
        histories.add(served_on(cluster, "n1").history)
    assert len(histories) == 4


@simulated(hosts)
async def test_two_volumes_exchange_their_addresses_and_units(cluster: SimCluster) -> None:
    """The fake refuses an address or a unit that another volume still has."""
    await mounted(cluster)
    await mounted(cluster, name="w", address=OTHER_ADDRESS, units=(OTHER_UNIT,))
    cluster.world.kill_daemon("n2")
    await serve(cluster, no_address=True, no_units=True)
    await serve(cluster, "w", address=ADDRESS, units=(UNIT,))
    await serve(cluster, address=OTHER_ADDRESS, units=(OTHER_UNIT,))
    for name in "vw":
        await until_state(cluster, "serving", name)
        assert served_on(cluster, "n2", name).serving == cluster.state_of(name).serving


@simulated(hosts)
async def test_a_head_runs_only_the_units_that_it_lists(cluster: SimCluster) -> None:
    await mounted(cluster)
    with pytest.raises(ConflictError, match=r"n2 does not allow sshd\.service"):
        await serve(cluster, units=("sshd.service",))
    cluster.members["n2"].retune(POLICY, TUNING)
    view = await until_state(cluster, "failed")
    assert view.problem == f"serve.units in this head's vastskyd.toml does not list {UNIT}"
    nodes = (await cluster.ask(requests.ListNodes())).nodes
    assert [UNIT in node.allowed_units for node in nodes[:2]] == [True, False]
    await cluster.until("stopped", 5, lambda: not served_on(cluster, "n2").serving.units)
    assert not served_on(cluster, "n2").serving.address
    await cluster.do(requests.FailoverVolume(volume="v", head=N1))
    for request in (
        requests.FailoverVolume(volume="v", head=N2),
        requests.SetStandby(volume="v", heads=(N2,)),
    ):
        with pytest.raises(ConflictError, match="n2 does not allow"):
            await cluster.ask(request)
    with pytest.raises(ConflictError, match="no standby head"):
        await cluster.ask(requests.FailoverVolume(volume="v"))
    cluster.members["n2"].retune(POLICY, WITH_UNITS)
    await asyncio.sleep(1)
    await cluster.do(requests.FailoverVolume(volume="v"))
    await until_state(cluster, "serving")


@pytest.mark.long
@simulated(lambda: hosts(3))
async def test_a_head_that_cannot_serve_a_volume_still_repairs_it(cluster: SimCluster) -> None:
    await mounted(cluster)
    await cluster.detach()
    for member in cluster.members.values():
        member.retune(POLICY, TUNING)
    await asyncio.sleep(1)
    await cluster.do(requests.SetCopies(volume="v", copies=3))


INVALID = [
    *({"units": (name,)} for name in (
        "", "db", "db.socket", "db@.service", "-db.service", "a b.service", "../db.service",
        "db.service\n", "db*.service", "a@b@c.service", "a\\x2d.service", "d" * 250 + ".service",
    )),
    {"units": tuple(f"u{number}.service" for number in range(17))},
    {"units": (UNIT,), "no_units": True},
    *({"owner": name} for name in ("0", "-x", "a:b", "a b", "a\n", "$(id)", "a" * 32)),
    {"gateway": "192.0.2.1"},
    *({"address": ADDRESS, "gateway": text} for text in (
        "router", "192.0.2.1/24", "192.0.3.1", "192.0.2.10", "192.0.2.255", "fe80::1", "192.0.2.1\n"
    )),
    {"address": "2001:db8::5/64", "gateway": "fe80::1%eth0"},
    {"address": "127.0.0.5/8"},
    {"address": ADDRESS, "no_address": True},
]  # fmt: skip


@simulated(hosts)
async def test_invalid_and_conflicting_settings_are_refused(cluster: SimCluster) -> None:
    await cluster.create()
    await cluster.create("w")
    for settings in INVALID:
        with pytest.raises(InvalidError):
            await serve(cluster, **settings)
    await serve(cluster, address="2001:DB8::5/64", gateway="FE80::1", units=(UNIT, UNIT))
    view = await service(cluster)
    assert (view.address, view.gateway, view.units) == ("2001:db8::5/64", "fe80::1", (UNIT,))
    with pytest.raises(InvalidError, match="cannot be the gateway"):
        await serve(cluster, address=ADDRESS)
    with pytest.raises(ConflictError, match="already follows volume v"):
        await serve(cluster, "w", units=(OTHER_UNIT, UNIT))
    with pytest.raises(ConflictError, match="is served as a mount"):
        await cluster.ask(requests.ServeVolume(volume="v", initiators=(IQN,)))
    await cluster.ask(requests.ServeVolume(volume="w", initiators=(IQN,)))
    with pytest.raises(ConflictError, match="is served over iSCSI"):
        await serve(cluster, "w")


def test_secrets_are_not_shown() -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.create()
        answer = await cluster.ask(requests.ServeVolume(volume="v", initiators=(IQN,)))
        await cluster.attach()
        await until_state(cluster, "serving")
        shown = (
            answer, cluster.state_of("v"), served_on(cluster, "n1"), await cluster.volume("v"),
            await cluster.ask(requests.ListEvents()),
        )  # fmt: skip
        assert answer.secret not in repr(shown)

    simulate(body, hosts)
    assert "ABCD" not in repr(Share(users=(ShareUser(name="a", uid=7, nt_hash="ABCD" * 8),)))


@pytest.mark.long
@simulated(lambda: hosts(disk_bytes=40 * TIB, hardware=INSTANT, tuning=LARGE_TUNING))
async def test_a_mount_of_16_tib_grows_and_fails_over(cluster: SimCluster) -> None:
    request = requests.CreateVolume(name="v", size_bytes=16 * TIB, standby=(N1,))
    await cluster.do(request, 600)
    await serve(cluster, address=ADDRESS, mkfs=True)
    await cluster.attach(head="n2")
    await cluster.do(requests.GrowVolume(volume="v", size_bytes=17 * TIB), 600)
    await cluster.until("grown", 10, lambda: served_on(cluster, "n2").size_bytes == 17 * TIB)
    await cluster.do(requests.FailoverVolume(volume="v"))
    await until_state(cluster, "serving")
    assert served_on(cluster, "n1").size_bytes == 17 * TIB


@pytest.mark.parametrize("mkfs", [True, False], ids=["created", "found"])
@simulated(hosts)
async def test_repeating_mkfs_while_the_volume_is_not_mounted_formats_nothing(
    cluster: SimCluster, mkfs: bool
) -> None:
    """The file system may have lost its signature since, and fsck could still repair it."""
    await mounted(cluster, mkfs=mkfs)
    await serve(cluster, mkfs=True)
    await cluster.detach()
    await serve(cluster, mkfs=True)
    assert not cluster.state_of("v").serving.mount.create


@simulated(hosts)
async def test_the_hosts_network_needs_no_gateway_and_no_ipvlan(cluster: SimCluster) -> None:
    kernel_of(cluster, "n1").not_installed.add("ipvlan")
    await mounted(cluster, gateway="192.0.2.1")
    await serve(cluster, host_network=True)
    with pytest.raises(InvalidError, match="cannot have a gateway"):
        await serve(cluster, gateway="192.0.2.1")
    await serve(cluster, address=OTHER_ADDRESS)
    view = await until_state(cluster, "serving")
    assert (view.host_network, view.gateway) == (True, "")
    await cluster.do(requests.MoveVolume(volume="v", head=N1))
    assert served_on(cluster, "n1").serving.host_network
    await serve(cluster, host_network=False)
    assert not (await service(cluster)).host_network


@pytest.mark.long
@simulated(hosts)
async def test_a_service_without_a_program_is_only_reported(cluster: SimCluster) -> None:
    await mounted(cluster)
    for head in cluster.heads:
        kernel_of(cluster, head).idle_units.add(OTHER_UNIT)
    await serve(cluster, units=(OTHER_UNIT,))
    await until_state(cluster, "failed", within_s=1)
    await cluster.do(requests.MoveVolume(volume="v", head=N1))
    await asyncio.sleep(200)
    assert (cluster.attached_on("v"), steps_on(cluster, "n1").starts) == ("n1", 1)
    assert not cluster.state_of("v").attachment.history.attempts
    assert (await service(cluster)).problem == "no program runs"
