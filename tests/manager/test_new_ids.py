"""A new volume or disk never gets the XML-RPC number of an existing one."""

from itertools import count

import msgspec
import pytest

from tests.sim.cluster import SimCluster
from tests.sim.shapes import simulate, simulated
from vastskyd.manager.service import Manager
from vastskyd.model.api import requests
from vastskyd.model.id_numbers import numbered
from vastskyd.model.ids import SHORT_ID_DIGITS, VOLUME_ID_DIGITS, NodeId
from vastskyd.model.units import MIB


def colliding(digits: int) -> list[str]:
    """Returns two ids with the same number."""
    seen: dict[int, str] = {}
    for each in (f"{n:0{digits}x}" for n in count()):
        if (first := seen.setdefault(numbered([each])[each], each)) != each:
            return [first, each]
    raise AssertionError


@pytest.fixture
def drawn(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The manager draws the ids in this list before random ones of the same length."""
    ids, original = [], Manager._context

    def context(manager: Manager) -> object:
        def new_token(digits: int) -> str:
            is_due = ids and len(ids[0]) == digits
            return ids.pop(0) if is_due else manager._clock.new_token(digits)

        return msgspec.structs.replace(original(manager), new_token=new_token)

    monkeypatch.setattr(Manager, "_context", context)
    return ids


@pytest.mark.parametrize("second", ["create", "clone", "create after a restart"])
@simulated(lambda: SimCluster(1))
async def test_volume_id_is_drawn_again_if_its_number_is_taken(
    cluster: SimCluster, second: str, drawn: list[str]
) -> None:
    drawn.extend(colliding(VOLUME_ID_DIGITS))
    await cluster.create(size_bytes=8 * MIB)
    if "restart" in second:
        cluster.world.kill_daemon("h1")
    if second == "clone":
        await cluster.do(requests.CloneVolume(volume="v", name="w"))
    else:
        await cluster.create("w", size_bytes=8 * MIB)
    assert not drawn
    assert len({numbered([each])[each] for each in cluster.state().volumes}) == 2


def test_disk_id_is_drawn_again_if_its_number_is_taken(drawn: list[str]) -> None:
    async def body(cluster: SimCluster) -> None:
        for name, disk_id in zip(("s1", "s2"), colliding(SHORT_ID_DIGITS), strict=True):
            (disk,) = (await cluster.ask(requests.ListDisks(node=name))).disks
            await cluster.do(requests.RetireDisk(disk=disk.id))
            await cluster.until("it is a candidate", 30, lambda n=name: is_candidate(cluster, n))
            drawn.append(disk_id)
            await cluster.do(requests.EnrolDisk(node=NodeId(name), path=disk.path, wipe=True))
        assert len({numbered([each])[each] for each in cluster.state().disks}) == 3

    async def is_candidate(cluster: SimCluster, name: str) -> bool:
        return bool((await cluster.ask(requests.ListDisks(node=name, state="candidate"))).disks)

    simulate(body, lambda: SimCluster(2))
