"""Management controllers on the loopback: OpenIPMI's simulator, and the lab's Redfish server."""

import asyncio
import socket
import subprocess
import threading
import time
from contextlib import asynccontextmanager

from tests.kernel.fence_fixtures import until
from tests.requirements import require_program
from tools.lab.power import PowerOn, PowerSwitch, serving

LOOPBACK = "127.0.0.1"
_LAN = """\
name "bmc"
set_working_mc 0x20
  startlan 1
    addr {address} {port}
    priv_limit admin
    allowed_auths_admin md5
    guid a123456789abcdefa123456789abcdef
  endlan
  chassis_control "{control}"
  user 2 true "fence" "secret" admin 10 md5
"""
_COMMANDS = """\
mc_setbmc 0x20
mc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02
mc_enable 0x20
"""
_CONTROL = """\
cd "${0%/*}"
echo "$*" >>requests
if [[ $1 == get ]]; then echo "power:$(<power)"; else echo "$3" >power; fi"""


class IpmiController(asyncio.DatagramProtocol):
    """Relays packets to ipmi_sim. While it is unreachable, it notes their times in `lost_s`."""

    def __init__(self, directory, server):
        self._directory, self._server = directory, server
        self.is_reachable, self.lost_s = True, []

    def connection_made(self, transport):
        self._transport = transport

    def datagram_received(self, data, sender):
        if sender == self._server:
            self._transport.sendto(data, self._client)
        elif self.is_reachable:
            self._client = sender
            self._transport.sendto(data, self._server)
        else:
            self.lost_s.append(time.monotonic())

    @property
    def is_awaited(self):
        return bool(self.lost_s)

    @property
    def is_on(self):
        return (self._directory / "power").read_text().strip() != "0"

    @property
    def orders(self):
        lines = (self._directory / "requests").read_text().splitlines()
        return ["off" if each.endswith("0") else "on" for each in lines if each.startswith("set")]


def _is_bound(port):
    with open("/proc/net/udp") as table:
        return f"0100007F:{port:04X} " in table.read()


@asynccontextmanager
async def ipmi(host):
    program, directory = require_program("ipmi_sim", "openipmi"), host.directory
    require_program("ipmitool", "ipmitool")
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        probe.bind((LOOPBACK, 0))
        _, port = server = probe.getsockname()
    control = host.script("control", _CONTROL)
    lan = _LAN.format(address=LOOPBACK, port=port, control=control)
    for name, text in {"lan": lan, "commands": _COMMANDS, "power": "1", "requests": ""}.items():
        (directory / name).write_text(text)
    arguments = ("-n", "-c", directory / "lan", "-f", directory / "commands", "-s", directory)
    simulator = await asyncio.create_subprocess_exec(program, *arguments, stdin=subprocess.DEVNULL)
    transport, controller = await asyncio.get_running_loop().create_datagram_endpoint(
        lambda: IpmiController(directory, server), local_addr=(LOOPBACK, 0)
    )
    try:
        await until(lambda: _is_bound(port))
        controller.device = host.stock(
            "fence_ipmilan", ip=LOOPBACK, ipport=str(transport.get_extra_info("sockname")[1]),
            lanplus="1", cipher="3", username="fence", password="secret", power_wait="0",
        )  # fmt: skip
        yield controller
    finally:
        transport.close()
        simulator.kill()
        await simulator.wait()


class RedfishController(PowerSwitch):
    """It is also the machine that it switches. While it is unreachable, requests wait."""

    def __init__(self):
        super().__init__({"host": self}, LOOPBACK)
        self.is_running, self.is_awaited = True, False
        self._reachable = threading.Event()
        self._reachable.set()

    def _set_reachable(self, is_reachable):
        self._reachable.set() if is_reachable else self._reachable.clear()

    is_reachable = property(fset=_set_reachable)

    def answer(self, *request):
        self.is_awaited = not self._reachable.is_set()
        self._reachable.wait(60)
        return super().answer(*request)

    def kill(self):
        self.is_running = False

    def _switch_on(self, host):
        self.is_running = True

    @property
    def is_on(self):
        return self.is_running

    @property
    def orders(self):
        return ["on" if kind == "On" else "off" for _, kind in self.requests]


@asynccontextmanager
async def redfish(host):
    controller = RedfishController()
    controller.power_on = PowerOn.RECORD
    with socket.create_server((LOOPBACK, 0)) as listener:
        port = str(listener.getsockname()[1])
        with serving(listener, controller):
            options = controller.agent_options("host")
            controller.device = host.stock("fence_redfish", ipport=port, **options)
            try:
                yield controller
            finally:
                controller.is_reachable = True
