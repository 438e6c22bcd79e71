"""Tests the labels of volumes."""

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.shapes import simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.labels import LABELS_LENGTH_MAX, LABELS_MAX, changed_labels
from vastskyd.model.errors import InvalidError
from vastskyd.model.units import MIB


async def listed(cluster: SimCluster, *labels: str, **more: object) -> list[str]:
    found = await cluster.ask(requests.ListVolumes(labels=labels, **more))
    return [each.name for each in found.volumes]


@simulated(lambda: SimCluster(1, disk_bytes=320 * MIB))
async def test_labels_select_volumes_and_change_while_a_host_is_down(cluster: SimCluster) -> None:
    for name, labels in {"a": ("vm=1", "new"), "b": ("vm=17",), "c": ()}.items():
        await cluster.do(requests.CreateVolume(name=name, size_bytes=8 * MIB, labels=labels))
    await cluster.do(requests.CloneVolume(volume="a", name="d", labels=("copy",)))
    assert (await cluster.volume("d")).labels == ("copy",)
    assert await listed(cluster, "vm") == ["a", "b"]
    assert await listed(cluster, "vm", descending=True, limit=1) == ["b"]
    assert await listed(cluster, "vm=1") == await listed(cluster, "vm", "new") == ["a"]
    cluster.world.power_cut("s1")
    for _ in range(2):
        await cluster.ask(requests.SetLabels(volume="a", add=("vm=17",), remove=("new",)))
    assert (await cluster.volume("a")).labels == ("vm=17",)
    assert await listed(cluster, "vm=17") == ["a", "b"]
    assert (await cluster.events()).count("labels-set") == 1
    for request in (
        requests.ListVolumes(labels=("vm=",)),
        requests.CreateVolume(name="e", size_bytes=8 * MIB, labels=("",)),
        requests.CloneVolume(volume="a", name="e", labels=("",)),
    ):
        with pytest.raises(InvalidError, match="is not a label"):
            await cluster.ask(request)


@pytest.mark.parametrize(
    "labels",
    [
        ("=a",), ("a b",), ("a=b c",), ("a=\x1b",), ("a\n",), ("-a",), ("a=\u00e9",), ("k" * 64,),
        ("k=" + "v" * 256,), ("a=1", "a=2"), tuple(f"k{n}" for n in range(LABELS_MAX + 1)),
    ],
)  # fmt: skip
def test_invalid_labels_are_refused(labels: tuple[str, ...]) -> None:
    with pytest.raises(InvalidError):
        changed_labels((), labels)


def test_length_is_limited_across_changes() -> None:
    full = tuple(f"{key}=".ljust(LABELS_LENGTH_MAX // 2, "x") for key in "ab")
    assert changed_labels((), full) == full
    with pytest.raises(InvalidError, match="at most"):
        changed_labels(full, ("c",))
    assert changed_labels(full, ("c",), remove=("a",)) == (full[1], "c")
