"""Helpers for simulations of volumes that are served as mounts."""

from typing import Any

from msgspec.structs import replace

from tests.sim.cluster import TUNING, SimCluster
from tests.sim.shapes import converged
from vastskyd.model.api import requests, views
from vastskyd.model.ids import NodeId
from vastskyd.ports.volume_target import ServedVolume
from vastskyd.simulator.faults import Fault
from vastskyd.simulator.kernel.blocks import KernelState, ServedSteps
from vastskyd.simulator.world import PLAIN_HARDWARE

N1, N2 = NodeId("n1"), NodeId("n2")
ADDRESS = "192.0.2.10/24"
UNIT, OTHER_UNIT = "db.service", "web@main.service"
WITH_UNITS = replace(TUNING, allowed_units=(UNIT, OTHER_UNIT))


class Calls:
    """A fault plan that records the calls of the port, and injects the `faults` of its points."""

    def __init__(self) -> None:
        self.seen: list[tuple[str, str, float]] = []
        self.faults: dict[str, Fault] = {}

    def at(self, host: str, point: str, now_s: float) -> Fault | None:
        if point.startswith("volumes."):
            self.seen.append((host, point.removeprefix("volumes."), now_s))
        return self.faults.get(point)

    def times(self, call: str) -> list[float]:
        return [now_s for _, each, now_s in self.seen if each == call]


def hosts(count: int = 2, seed: int = 1, **options: Any) -> SimCluster:
    """Returns hosts with all roles that allow the units. Only n1 is a manager."""
    options = {"tuning": WITH_UNITS, "hardware": PLAIN_HARDWARE, "plan": Calls()} | options
    return converged(seed, count, disks=1, **options)


def kernel_of(cluster: SimCluster, head: str) -> KernelState:
    return cluster.world.hosts[head].kernel


def served_on(cluster: SimCluster, head: str, name: str = "v") -> ServedVolume | None:
    return kernel_of(cluster, head).served.get(cluster.state_of(name).id)


def steps_on(cluster: SimCluster, head: str, name: str = "v") -> ServedSteps:
    return kernel_of(cluster, head).steps.get(cluster.state_of(name).id, ServedSteps())


def break_unit(cluster: SimCluster, head: str = "n2") -> None:
    """Ends the unit of `v`, and makes its starts fail."""
    kernel_of(cluster, head).broken_units.add(UNIT)
    steps_on(cluster, head).running = False


async def service(cluster: SimCluster, name: str = "v") -> views.ServiceView:
    return (await cluster.volume(name)).service


async def until_state(
    cluster: SimCluster, state: str, name: str = "v", within_s: float = 30
) -> views.ServiceView:
    async def is_reached() -> bool:
        return (await service(cluster, name)).state == state

    await cluster.until(f"{name} is {state}", within_s, is_reached)
    return await service(cluster, name)


async def serve(cluster: SimCluster, name: str = "v", **settings: Any) -> None:
    await cluster.ask(requests.ServeMount(volume=name, **settings))


async def mounted(cluster: SimCluster, head: str = "n2", name: str = "v", **settings: Any) -> None:
    """Creates a volume with all heads as standby, and waits until `head` serves it."""
    await cluster.create(name)
    await cluster.ask(requests.SetStandby(volume=name, heads=tuple(map(NodeId, cluster.heads))))
    await serve(cluster, name, **{"address": ADDRESS, "units": (UNIT,), "mkfs": True} | settings)
    await cluster.attach(name, head)
    await until_state(cluster, "serving", name)


async def problem_kinds(cluster: SimCluster) -> dict[str, str]:
    return {each.kind: each.message for each in (await cluster.status()).worst_problems}
