"""The fault matrix: the networks. See docs/reference/failures.md."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial

import pytest

from tests.cluster.matrix import HEAD, row
from tools.cluster.cluster import Cluster, eventually
from tools.cluster.hosts import MANAGER
from tools.lab.guest import Guest
from vastskyd.model.api import views

pytestmark = [pytest.mark.lab, pytest.mark.usefixtures("rows")]

LOUD_AND_SILENT = pytest.mark.parametrize("loud", [True, False], ids=["loud", "silent"])
NOTICED_S = 8.0
FLAPS = 8


@contextmanager
def patient(head: Guest) -> Iterator[None]:
    """The head waits longer for legs: ten hosts that share two emulated cores need seconds to
    connect anew, where others need milliseconds."""
    settings = "/etc/vastsky/vastskyd.toml.d/patience.toml"
    head.put(settings, b"[timeouts]\nleg_timeout_s = 30\n")
    head.run("systemctl reload vastskyd", 60)
    try:
        yield
    finally:
        head.run(f"rm {settings} && systemctl reload vastskyd", 60)


def cutter(cluster: Cluster, name: str, loud: bool) -> Callable[[str], None]:
    return cluster[name].cut_link if loud else cluster[name].cut_silently


def _are(seen: Callable[[], set[str]], wanted: set[str]) -> bool:
    return seen() == wanted


def _is_noted(cluster: Cluster, name: str) -> bool:
    notes = cluster.hosts.look(views.ClusterStatus, "Status").notes
    return any(f"node {name} has been unreachable at" in note for note in notes)


@LOUD_AND_SILENT
@pytest.mark.qemu
def test_network_one_cut(cluster: Cluster, loud: bool) -> None:
    name = f"network-one-cut-{'loud' if loud else 'silent'}"
    with patient(cluster[HEAD]), row(cluster, name, "two", "three") as it:
        store = cluster.stores_of("two")[0]
        for victim in (store, HEAD):
            used = min(cluster.networks(HEAD, store))
            others = {"A", "B"} - {used}
            it.strike(partial(cutter(cluster, victim, loud), used))
            way = partial(cluster.networks, HEAD, store)
            eventually("the other network is used", partial(_are, way, others), 60)
            it.goes_on()
            assert it.told("leg-lost") == []
            if victim == store:
                eventually("the network is noted", partial(_is_noted, cluster, store), 90)
            cluster[victim].restore(used)


@LOUD_AND_SILENT
@pytest.mark.qemu
def test_network_both_cut(cluster: Cluster, loud: bool) -> None:
    name = f"network-both-cut-{'loud' if loud else 'silent'}"
    with row(cluster, name, "two") as it:
        victim = cluster.stores_of("two")[0]
        cut = cutter(cluster, victim, loud)
        it.strike(partial(cut, "A"), partial(cut, "B"))
        it.says(
            status=[f"node {victim} is unreachable", "volume two is degraded"],
            events=["leg-lost", "node-unreachable"],
            noticed_after_s=NOTICED_S,
        )
        it.goes_on()
        for network in ("A", "B"):
            cluster[victim].restore(network)


def test_network_manager_does_not_see_storage(cluster: Cluster) -> None:
    """The head does: nothing is wrong with the volume, and nobody does anything."""
    with row(cluster, "network-manager-does-not-see-storage", "two") as it:
        victim = cluster.stores_of("two")[0]
        it.strike(lambda: cluster.cut_off(victim, MANAGER))
        it.says(
            status=[f"node {victim} is unreachable from the manager, but .* reaches it"],
            noticed_after_s=NOTICED_S,
        )
        it.goes_on()
        assert it.told("leg-lost") == []
        cluster.join_again(victim)


def test_network_head_does_not_see_storage(cluster: Cluster) -> None:
    """The manager does: the leg falls behind, and returns."""
    with row(cluster, "network-head-does-not-see-storage", "two") as it:
        victim = cluster.stores_of("two")[0]
        it.strike(lambda: cluster.cut_off(victim, HEAD))
        it.says(status=["volume two is degraded"], events=["leg-lost"], noticed_after_s=NOTICED_S)
        assert not any("unreachable" in line for line in it.problems())
        it.goes_on()
        cluster.join_again(victim)


@pytest.mark.qemu
def test_network_flaps(cluster: Cluster) -> None:
    with row(cluster, "network-flaps", "two") as it:
        victim = cluster[cluster.stores_of("two")[0]]

        def flap() -> None:
            for _ in range(FLAPS):
                for network in ("A", "B"):
                    victim.cut_link(network)
                time.sleep(1.5)
                for network in ("A", "B"):
                    victim.restore(network)
                time.sleep(1.5)

        it.strike(flap)
        it.goes_on()
        # What is said does not grow with each flap beyond one fall and one return.
        assert len(it.events()) <= 4 * FLAPS
