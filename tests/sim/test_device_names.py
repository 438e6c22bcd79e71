"""Volumes whose devices get their names late."""

import asyncio
import json

import pytest
from msgspec.structs import replace

from tests.sim.cluster import SimCluster
from tests.sim.disaster.terminal import vastskyctl
from tests.sim.fixtures.moves import must
from tests.sim.fixtures.volumes import at_the_end, writing
from tests.sim.shapes import simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.errors import ConflictError, UnreachableError
from vastskyd.model.ids import NodeId

HEAD = "h1"


@simulated(lambda: SimCluster(7))
async def test_a_volume_is_attached_once_programs_find_it_under_its_name(
    cluster: SimCluster,
) -> None:
    kernel = cluster.world.hosts[HEAD].kernel
    await cluster.create()
    kernel.udev_is_stopped = True
    job = await cluster.start_job(requests.AttachVolume(volume="v", head=NodeId(HEAD)))
    waiting = asyncio.create_task(cluster.job(job))
    await asyncio.sleep(30)
    assert not waiting.done()
    kernel.udev_is_stopped = False
    async with asyncio.timeout(20):
        assert (await waiting).state is JobState.DONE
    writing(cluster, HEAD)
    await asyncio.sleep(2)
    kernel.udev_is_stopped = True  # what has its name keeps it
    await at_the_end(cluster, HEAD)


@simulated(lambda: SimCluster(7))
async def test_a_rename_warns_if_the_head_cannot_rename_the_device(cluster: SimCluster) -> None:
    await cluster.create()
    await cluster.attach("v", "h2")
    assert "warning" not in await must(cluster, "volume rename v w")
    cluster.world.kill_daemon("h2", 20)
    await asyncio.sleep(2)
    assert "its device on h2 is still /dev/vastsky/w" in await must(cluster, "volume rename w x")
    assert cluster.world.hosts["h2"].has_volume("w")
    assert (await cluster.volume("x")).device == "/dev/vastsky/w"


@pytest.mark.parametrize("options", ["", "--encrypt", "--thin"])
@simulated(lambda: SimCluster(7))
async def test_swapped_names_are_on_the_devices_when_the_commands_end(
    cluster: SimCluster, options: str
) -> None:
    await cluster.load_key("h2")
    await must(cluster, f"volume create v 8M --attach h2 {options}")
    await must(cluster, "volume create new 8M --attach h2")
    head = cluster.world.hosts["h2"]
    await must(cluster, "volume rename v old")
    assert head.has_volume("old")
    assert json.loads(await must(cluster, "volume rename new v --json"))["device"].endswith("/v")
    assert not head.has_volume("new")


@simulated(lambda: SimCluster(7))
async def test_a_rename_warns_if_it_cannot_learn_the_name_of_the_device(
    cluster: SimCluster,
) -> None:
    async def failing(request):
        answer = await cluster.ask(request)
        if isinstance(request, requests.ListVolumes) and request.volume == "w":
            raise UnreachableError("the manager does not answer")
        return answer

    async def unreported(request):
        answer = await cluster.ask(request)
        if isinstance(request, requests.ListVolumes) and request.volume == "x":
            view = replace(answer.volumes[0], health="unknown", device="/dev/vastsky/x")
            return replace(answer, volumes=(view,))
        return answer

    await cluster.create()
    await cluster.attach("v", "h2")
    for ask, names in ((failing, "v w"), (unreported, "w x")):
        result = await vastskyctl(ask, f"volume rename {names}")
        assert result.code == 0
        assert "its device may still have the former name" in result.output


async def two_volumes(cluster: SimCluster, options: str) -> None:
    """Attaches v and new on h2. With --shared, h2 is not their head."""
    for name in ("v", "new"):
        await must(cluster, f"volume create {name} 8M {options}")
        for host in ("h1", "h2 --also") if options else ("h2",):
            await must(cluster, f"volume attach {name} {host}")


@pytest.mark.parametrize("options", ["", "--shared"])
@simulated(lambda: SimCluster(7))
async def test_a_name_is_reused_only_when_its_former_device_has_given_it_up(
    cluster: SimCluster, options: str
) -> None:
    await two_volumes(cluster, options)
    cluster.world.freeze("h2")
    asyncio.get_running_loop().call_later(1, cluster.world.thaw, "h2")
    await cluster.ask(requests.RenameVolume(volume="v", name="old"))
    await cluster.ask(requests.RenameVolume(volume="new", name="v"))
    assert cluster.world.hosts["h2"].has_volume("old")


@pytest.mark.parametrize("options", ["", "--shared"])
@simulated(lambda: SimCluster(7))
async def test_a_name_is_refused_while_an_absent_host_has_it_for_another_volume(
    cluster: SimCluster, options: str
) -> None:
    await two_volumes(cluster, options)
    await must(cluster, "volume create elsewhere 8M --attach h1")
    cluster.world.kill_daemon("h2", 60)
    await asyncio.sleep(2)
    await cluster.ask(requests.RenameVolume(volume="v", name="old"))
    with pytest.raises(ConflictError, match="/dev/vastsky/v on h2 is still volume old"):
        await cluster.ask(requests.RenameVolume(volume="new", name="v"))
    for names in (("elsewhere", "v"), ("v", "elsewhere"), ("old", "v")):
        await cluster.ask(requests.RenameVolume(volume=names[0], name=names[1]))


@simulated(lambda: SimCluster(7))
async def test_a_new_manager_takes_no_name_for_free_without_a_report(cluster: SimCluster) -> None:
    await two_volumes(cluster, "")
    cluster.world.kill_daemon("h2", 90)
    await cluster.ask(requests.RenameVolume(volume="v", name="old"))
    cluster.world.kill_daemon("h1", 1)
    await asyncio.sleep(30)
    with pytest.raises(ConflictError, match="/dev/vastsky/v on h2 may be another volume"):
        await cluster.ask(requests.RenameVolume(volume="new", name="v"))
