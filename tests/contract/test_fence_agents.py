"""The simulated fence agents behave like fence_ipmilan and fence_redfish."""

import asyncio
from contextlib import asynccontextmanager

import pytest
from msgspec.structs import replace

from tests.contract.fence_device_fixtures import ipmi, redfish
from tests.kernel.fence_fixtures import host, until
from tests.tiers import long_except
from vastskyd.model.cluster.pairs import FenceDevice
from vastskyd.model.errors import DeviceError
from vastskyd.simulator import loop
from vastskyd.simulator.pair import IPMI_TRIES_S, FakeFenceAgents, FenceDevices

__all__ = ["host"]

LIMIT_S = 60


class SimulatedController:
    """It is also the world of the simulated agent, its only host, and its door."""

    def __init__(self, agent):
        self.device = FenceDevice(agent=agent, options={"plug": "host"})
        self.hosts, self.powered, self.orders = {"host": self}, True, []
        self._devices = FenceDevices(switch_on=self._switch_on)
        self.agents = FakeFenceAgents(self._devices, self, self)
        self._lost_s = 0.0

    @asynccontextmanager
    async def step(self, _):
        yield

    spawn = staticmethod(asyncio.ensure_future)

    def power_cut(self, _):
        self.powered = False
        self.orders.append("off")

    def _switch_on(self, _):
        self.powered = True
        self.orders.append("on")

    def _set_reachable(self, is_reachable):
        self._devices.dead = set() if is_reachable else {"host"}
        self._lost_s = asyncio.get_running_loop().time()

    is_reachable = property(fset=_set_reachable)

    @property
    def is_awaited(self):
        return asyncio.get_running_loop().time() > self._lost_s + 0.5

    @property
    def is_on(self):
        return self.powered


async def switches_and_confirms(agents, controller):
    device = controller.device
    assert await agents.is_on(device, LIMIT_S)
    await agents.power_off(device, LIMIT_S)
    assert not controller.is_on
    assert not await agents.is_on(device, LIMIT_S)
    await agents.power_off(device, LIMIT_S)  # a host that is off gets no order
    await agents.begin_power_on(device)
    await until(lambda: len(controller.orders) == 2)
    assert controller.orders == ["off", "on"]


async def delivers_an_order_when_the_device_returns(agents, controller):
    controller.is_reachable = False
    order = asyncio.create_task(agents.power_off(controller.device, LIMIT_S))
    await until(lambda: controller.is_awaited)
    assert controller.is_on
    controller.is_reachable = True
    await order
    assert controller.orders == ["off"]


async def sends_no_order_after_its_time(agents, controller):
    controller.is_reachable = False
    with pytest.raises(DeviceError, match="did not finish"):
        await agents.power_off(controller.device, 1)
    await until(lambda: not getattr(agents, "_stopping", ()))
    controller.is_reachable = True
    assert await agents.is_on(controller.device, LIMIT_S)
    assert not controller.orders


behaviours = pytest.mark.parametrize(
    "behaviour",
    [
        switches_and_confirms,
        delivers_an_order_when_the_device_returns,
        sends_no_order_after_its_time,
    ],
)


@behaviours
@pytest.mark.parametrize("serve", [ipmi, redfish])
async def test_a_real_agent(host, serve, behaviour):
    async with serve(host) as controller:
        await behaviour(host.agents, controller)


@behaviours
@pytest.mark.parametrize("agent", ["fence_ipmilan", "fence_redfish"])
def test_a_simulated_agent(agent, behaviour):
    async def main():
        controller = SimulatedController(agent)
        await behaviour(controller.agents, controller)

    loop.run(main())


@pytest.mark.parametrize("count", long_except([3, len(IPMI_TRIES_S) - 1], 3))
async def test_fence_ipmilan_repeats_its_request_like_the_simulated_agent(host, count):
    async with ipmi(host) as controller:
        controller.is_reachable = False
        query = asyncio.create_task(host.agents.is_on(controller.device, LIMIT_S))
        await until(lambda: len(controller.lost_s) >= count)
        query.cancel()
        await asyncio.wait([query])
        await until(lambda: not host.agents._stopping)
    sent_s = [each - controller.lost_s[0] for each in controller.lost_s[:count]]
    assert sent_s == pytest.approx(IPMI_TRIES_S[:count], abs=0.9)


@pytest.mark.parametrize("wrong", [{"password": "wrong"}, {"username": "nobody"}])
async def test_a_refused_ipmi_login_is_named(host, monkeypatch, wrong):
    monkeypatch.setattr("vastskyd.kernel.fence.agents._REFUSAL_S", IPMI_TRIES_S[-2])
    async with ipmi(host) as controller:
        device = replace(controller.device, options={**controller.device.options, **wrong})
        with pytest.raises(DeviceError, match="refused the login"):
            await host.agents.is_on(device, LIMIT_S)
