"""Tests the libvirt hook against the simulated cluster, with a guest that verifies its disk."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from tests.sim import shapes
from tests.sim.cache_invariant import caching_hosts, watch_caches
from tests.sim.cluster import SimCluster
from tests.sim.hypervisors import Guest, disk
from tests.sim.shares import new_share
from tests.sim.sharing import HEADS, TWO_HOSTS, device_of
from tests.tiers import long_except
from vastskyd.drivers import claims
from vastskyd.drivers.libvirt import migrations
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import CacheMode
from vastskyd.model.errors import (
    BusyError,
    ConflictError,
    NotFoundError,
    UnreachableError,
    VastskyError,
)
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB
from vastskyd.simulator.cluster import Shape

Body = Callable[[SimCluster, Guest], Awaitable[None]]
Run = Callable[..., None]
SHARING = pytest.mark.parametrize("shared", [True, False], ids=["shared", "unshared"])


@pytest.fixture
def run(tmp_path: Path) -> Run:
    """Returns a function that runs a test with the volume v, and a guest that is not started."""

    def run(body: Body, shape: Shape = HEADS, seed: int = 1, **options: object) -> None:
        async def main(cluster: SimCluster) -> None:
            await create(cluster, "v", **options)
            await body(cluster, Guest(cluster, tmp_path))

        shapes.simulate(main, lambda: SimCluster(seed, shape, disk_bytes=1024 * MIB))

    return run


async def create(cluster: SimCluster, name: str, **options: object) -> None:
    options = {"shared": True, "for_guest": True} | options
    await cluster.do(requests.CreateVolume(name=name, size_bytes=24 * MIB, **options))


def hosts_with(cluster: SimCluster, volume: str = "v") -> set[str]:
    return {host for host in cluster.heads if device_of(cluster, host, volume)}


async def settles_on(cluster: SimCluster, host: str) -> None:
    await cluster.until(
        f"only {host} has the volume",
        60,
        lambda: hosts_with(cluster) == {host} and cluster.attached_on("v") == host,
    )


async def verify(cluster: SimCluster, guest: Guest) -> None:
    await guest.is_writing()
    await guest.program.stop()
    await cluster.checker.read_all(guest.program.host, "v")


@pytest.mark.default_cases("two-hosts")
@pytest.mark.parametrize("shape", [HEADS, TWO_HOSTS], ids=["apart", "two-hosts"])
def test_guest_migrates_back_and_forth_and_survives_a_power_cut(run: Run, shape: Shape) -> None:
    async def body(cluster: SimCluster, guest: Guest) -> None:
        await guest.start("h1")
        for host in ("h2", "h1", "h2", "h1"):  # without waiting for the hand-overs
            await guest.migrate(host)
        await settles_on(cluster, "h1")
        await guest.is_writing()
        cluster.world.power_cut("h1")
        start = asyncio.ensure_future(guest.start("h2"))
        await cluster.until("the guest starts", claims.FOR_GUESTS.dead_after_s + 20, start.done)
        await start
        await guest.is_writing()
        cluster.power_on("h1")
        await guest.shut_down()
        assert cluster.state_of("v").user_attachment() is None
        await guest.start("h2")
        await verify(cluster, guest)

    run(body, shape)


@SHARING
def test_second_start_is_refused(run: Run, shared: bool) -> None:
    async def body(cluster: SimCluster, guest: Guest) -> None:
        await create(cluster, "first", shared=shared)
        await guest.start("h1")
        twin = Guest(cluster, guest.root, disk("first") + disk("v"))
        with pytest.raises(BusyError, match="is in use") as refusal:
            await twin.launch("h2")
        assert "runs on h1" in refusal.value.hint
        assert (hosts_with(cluster), hosts_with(cluster, "first")) == ({"h1"}, set())
        await verify(cluster, guest)

    run(body, shared=shared)


@pytest.mark.default_cases("h1-shared")
@SHARING
@pytest.mark.parametrize("restarted", ["h1", "m"])
def test_restart_of_a_daemon_does_not_let_a_second_start_through(
    run: Run, shared: bool, restarted: str
) -> None:
    async def body(cluster: SimCluster, guest: Guest) -> None:
        await guest.start("h1")
        cluster.world.freeze("h1")
        if restarted == "m":
            cluster.world.kill_daemon("m")

        async def is_unreachable() -> bool:
            return (await cluster.ask(requests.ListNodes(node="h1"))).nodes[0].state != "online"

        await cluster.until("h1 is unreachable", 60, is_unreachable)
        second = asyncio.ensure_future(Guest(cluster, guest.root).launch("h2"))
        await asyncio.sleep(10)
        cluster.world.thaw("h1")
        with pytest.raises(BusyError, match="is in use"):
            await second
        await verify(cluster, guest)

    run(body, shared=shared)


@pytest.mark.default_cases("h1-unshared")
@SHARING
@pytest.mark.parametrize("host", ["h1", "h2"])
def test_start_after_a_reboot(run: Run, shared: bool, host: str) -> None:
    """On h1 this is an autostart, which begins before the manager is back."""

    async def body(cluster: SimCluster, guest: Guest) -> None:
        await guest.start("h1")
        await guest.is_writing()
        for each in ("h1", "m"):
            cluster.world.power_cut(each)
        cluster.power_on("h1")
        asyncio.get_running_loop().call_later(20, cluster.power_on, "m")
        await guest.start(host)
        await settles_on(cluster, host)
        await verify(cluster, guest)

    run(body, shared=shared)


def test_reported_failure_ends_the_wait(run: Run) -> None:
    async def body(cluster: SimCluster, guest: Guest) -> None:
        await guest.start("h1")
        cluster.world.power_cut("h1")

        async def is_reported() -> bool:
            with contextlib.suppress(ConflictError):
                return bool(await cluster.ask(requests.FailNode(node=NodeId("h1"))))
            return False

        await cluster.until("h1 is reported as lost", 60, is_reported)
        async with asyncio.timeout(claims.FOR_GUESTS.dead_after_s / 2):
            await guest.start("h2")

    run(body)


def test_guest_with_write_back_migrates(run: Run) -> None:
    async def body(cluster: SimCluster, guest: Guest) -> None:
        def is_write_back() -> bool:
            return set(caching_hosts(cluster, cluster.state_of("v"))) == {"h1", "h2"}

        watch_caches(cluster)
        await guest.start("h1")
        assert is_write_back()
        for host in ("h2", "h1", "h2"):
            await guest.migrate(host)
        await settles_on(cluster, "h2")
        await cluster.until("write-back resumes", 10, is_write_back)
        await verify(cluster, guest)

    run(body, TWO_HOSTS, cache=CacheMode.WRITE_BACK)


def test_cancelled_migration_leaves_the_guest_where_it_is(run: Run) -> None:
    async def body(cluster: SimCluster, guest: Guest) -> None:
        await guest.start("h1")
        await guest.receive("h2")
        assert hosts_with(cluster) == {"h1", "h2"}
        with pytest.raises(BusyError, match="is in use on h1"):
            await guest.launch("h3")
        await guest.kill("h2", "failed")
        await settles_on(cluster, "h1")
        with pytest.raises(BusyError):
            await guest.launch("h2")
        await verify(cluster, guest)

    run(body)


def test_guest_with_an_unshared_volume_cannot_migrate(run: Run) -> None:
    async def body(cluster: SimCluster, guest: Guest) -> None:
        await guest.start("h1")
        with pytest.raises(ConflictError, match="is not shared"):
            await guest.receive("h2")
        await verify(cluster, guest)

    run(body, shared=False)


@pytest.mark.parametrize("then", ["offline", "expired", "restore", "failed-early"])
def test_start_is_not_mistaken_for_a_migration(
    run: Run, monkeypatch: pytest.MonkeyPatch, then: str
) -> None:
    """Only after an early failure does QEMU get as far as to run."""

    async def body(cluster: SimCluster, guest: Guest) -> None:
        await guest.start("h1")
        await guest.hook("h2", "migrate")
        if then == "offline":
            (folder := guest.root / "h2/etc/libvirt/qemu").mkdir(parents=True)
            (folder / "vm.xml").touch()
        elif then == "expired":
            monkeypatch.setattr(migrations, "NOTE_LIFE_S", 1e-9)
        elif then == "restore":
            await guest.hook("h2", "restore")
        with pytest.raises(VastskyError) as refusal:
            await guest.launch("h2", incoming=then == "restore")
        assert refusal.type is (ConflictError if then == "failed-early" else BusyError)
        await settles_on(cluster, "h1")
        await verify(cluster, guest)

    run(body)


def test_shareable_disk_stays_until_its_last_guest_on_a_host_stops(run: Run) -> None:
    async def body(cluster: SimCluster, guest: Guest) -> None:
        a, b, c = (Guest(cluster, guest.root, disk("v", "<shareable/>"), name) for name in "abc")
        for each, host in ((a, "h1"), (b, "h2"), (c, "h2")):
            await each.launch(host)
        await b.kill("h2", "shutdown")
        assert hosts_with(cluster) == {"h1", "h2"}
        await c.kill("h2", "shutdown")
        assert hosts_with(cluster) == {"h1"}

    run(body)


def test_other_volumes_are_not_taken(run: Run) -> None:
    async def body(cluster: SimCluster, guest: Guest) -> None:
        await cluster.attach("v", "h1")
        await cluster.do(new_share(head="h1"))
        for volume, host, error in (
            ("v", "h2", BusyError),
            ("docs", "h1", BusyError),
            ("missing", "h1", NotFoundError),
        ):
            with pytest.raises(error):
                await Guest(cluster, guest.root, disk(volume)).launch(host)
        assert cluster.attached_on("v") == cluster.attached_on("docs") == "h1"

    run(body, for_guest=False, shared=False)


def test_waits_without_a_manager_are_bounded_and_leave_nothing_stuck(run: Run) -> None:
    async def body(cluster: SimCluster, guest: Guest) -> None:
        await guest.start("h1")
        cluster.world.power_cut("m")
        async with asyncio.timeout(2 * claims.RELEASE_TIMEOUT_S):
            await guest.shut_down()
        with pytest.raises(UnreachableError, match="was not attached in time: the manager"):
            await guest.start("h2")
        cluster.power_on("m")
        await guest.start("h2")
        await verify(cluster, guest)

    run(body)


@pytest.mark.long
def test_ten_clones_of_a_golden_image_start_at_once(run: Run) -> None:
    async def body(cluster: SimCluster, golden: Guest) -> None:
        await golden.start("h1")
        await golden.is_writing()
        await golden.shut_down()
        image = cluster.checker.snapshots.acknowledged("v")
        hosts = {f"vm{n}": cluster.heads[n % 3] for n in range(10)}
        for name, host in hosts.items():
            await cluster.start_job(
                requests.CloneVolume(volume="v", name=name, size_bytes=32 * MIB)
            )
            await Guest(cluster, golden.root, disk(name), name).launch(host)
        for name, host in hosts.items():
            assert {n: await cluster.world.hosts[host].read(name, n) for n in image} == image

    run(body, thin=True)


@pytest.mark.parametrize("seed", long_except(range(20), 0))
def test_random_life_of_a_guest(run: Run, seed: int) -> None:
    """Daemons are killed at any moment. Whatever fails, the guest runs once and loses no write."""

    async def kill_daemons(cluster: SimCluster) -> None:
        rng = cluster.world.rng("daemons")
        while True:
            await asyncio.sleep(rng.uniform(0, 15))
            cluster.world.kill_daemon(rng.choice(sorted(cluster.world.daemons)))

    async def body(cluster: SimCluster, guest: Guest) -> None:
        rng = cluster.world.rng("guest")
        await guest.start("h1")
        killer = cluster.spawn(kill_daemons(cluster))
        for _ in range(10):
            await guest.is_writing()
            here = guest.program.host
            other = rng.choice([each for each in cluster.heads if each != here])
            match rng.choice(("migrate", "migrate", "twice", "move", "crash")):
                case "migrate":
                    await guest.migrate(other)
                case "twice":
                    with pytest.raises(VastskyError):
                        await guest.launch(other)
                case "move":
                    await guest.shut_down()
                    await guest.start(other)
                case "crash":
                    cluster.world.power_cut(here)
                    asyncio.get_running_loop().call_later(rng.uniform(1, 5), cluster.power_on, here)
                    await guest.start(other)
                    await asyncio.sleep(5)
        killer.cancel()
        await verify(cluster, guest)

    run(body, seed=seed, thin=bool(seed % 2))


@pytest.mark.long
@SHARING
def test_guest_starts_where_its_disk_appears(run: Run, shared: bool) -> None:
    async def body(cluster: SimCluster, guest: Guest) -> None:
        await guest.start("h2" if shared else "h1")
        await cluster.ask(requests.SetStandby(volume="v", heads=(NodeId("h1"), NodeId("h2"))))
        if shared:
            await guest.migrate("h1")
        await settles_on(cluster, "h1")
        await guest.is_writing()
        cluster.world.power_cut("h1")
        await cluster.until("the disk appears", 30, lambda: "h2" in hosts_with(cluster))
        await asyncio.wait_for(guest.start("h2"), 5)
        cluster.power_on("h1")
        await verify(cluster, guest)
        await guest.kill("h2", "shutdown")
        await asyncio.sleep(60)
        assert not hosts_with(cluster)

    run(body, shared=shared)


@SHARING
def test_a_group_starts_elsewhere_whatever_the_order_of_its_disks(run: Run, shared: bool) -> None:
    async def body(cluster: SimCluster, single: Guest) -> None:
        await create(cluster, "log", shared=shared, follow="v")
        guest = Guest(cluster, single.root, disk("log") + disk("v"))
        first, second = cluster.heads[:2]
        await guest.hook(first, "prepare")  # as after a reboot: attached, but not in use
        await guest.start(second)
        await verify(cluster, guest)
        assert hosts_with(cluster) == hosts_with(cluster, "log") == {second}
        for volume in guest.domain.volumes:
            cluster.world.hosts[second].unmount(volume, guest.domain.name)
        await guest.hook(second, "release", "shutdown")
        assert hosts_with(cluster) == hosts_with(cluster, "log") == set()

    run(body, shared=shared)


def test_a_migration_leaves_an_unshared_group_alone(run: Run) -> None:
    async def body(cluster: SimCluster, single: Guest) -> None:
        await create(cluster, "log", shared=False, follow="v")
        guest = Guest(cluster, single.root, disk("v") + disk("log"))
        first, second = cluster.heads[:2]
        await guest.start(first)
        with pytest.raises(ConflictError, match="volume v is not shared"):
            await guest.migrate(second)
        await verify(cluster, guest)
        assert hosts_with(cluster) == hosts_with(cluster, "log") == {first}

    run(body, shared=False)


def test_an_idle_follower_is_taken_from_another_host(run: Run) -> None:
    async def body(cluster: SimCluster, single: Guest) -> None:
        await create(cluster, "log", shared=False, follow="v")
        guest = Guest(cluster, single.root, disk("v") + disk("log"))
        first, second = cluster.heads[:2]
        await cluster.attach("log", first)
        cluster.world.hosts[first].mount("log", "import")
        with pytest.raises(BusyError, match="log"):
            await guest.start(second)
        cluster.world.hosts[first].unmount("log", "import")
        await guest.start(second)
        await verify(cluster, guest)
        assert hosts_with(cluster, "log") == {second}

    run(body, shared=False)
