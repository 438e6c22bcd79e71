"""Debian's agents, ipmitool and snmpwalk deliver a secret to a device without a command line."""

import asyncio

import pytest

from tests.kernel.fence_fixtures import host, until
from tests.requirements import require_program

__all__ = ["host"]

SECRET = ' s3cr\'e\\t #"$x"'
_RMCP_PONG = bytes.fromhex("0600ff06 000011be 40000010 000011be 00000000 81000000 00000000")
_IPMI_ANSWERS = {
    0x38: bytes.fromhex("01 10 04 00 000000 00"),  # authentication by a plain password
    0x39: bytes([1] * 20),  # a session ID and a challenge
}


class Device(asyncio.DatagramProtocol):
    """Records packets, and answers IPMI 1.5 up to the request that contains the password."""

    received = b""

    def connection_made(self, transport):
        self.transport = transport

    def datagram_received(self, data, addr):
        self.received += data
        if data.startswith(_RMCP_PONG[:4]):
            self.transport.sendto(_RMCP_PONG, addr)
        elif data.startswith(b"\x06\x00\xff\x07\x00") and data[19] in _IPMI_ANSWERS:
            message = bytes([0x81, 0x1C, 0x63, 0x20, *data[18:20], 0]) + _IPMI_ANSWERS[data[19]]
            message += bytes([-sum(message[3:]) % 256])
            self.transport.sendto(data[:13] + bytes([len(message)]) + message, addr)


@pytest.mark.parametrize(
    ("agent", "program", "package", "options"),
    [
        ("fence_ipmilan", "ipmitool", "ipmitool", {"username": "a", "password": SECRET}),
        ("fence_apc_snmp", "snmpwalk", "snmp", {"plug": "1", "community": SECRET}),
    ],
)
async def test_a_secret_reaches_the_device_but_no_argument(
    host, tmp_path, agent, program, package, options
):
    require_program(program, package)
    # The programs overwrite their arguments at once, so strace has to record them.
    trace = f"{require_program('strace', 'strace')} -f --seccomp-bpf -e execve -v -s 4096 -o"
    host.script(agent, f"exec {trace} {tmp_path}/trace {require_program(agent, 'fence-agents')}")
    loop = asyncio.get_running_loop()
    transport, device = await loop.create_datagram_endpoint(Device, ("127.0.0.1", 0))
    address = {"ip": "127.0.0.1", "ipport": str(transport.get_extra_info("sockname")[1])}
    query = asyncio.create_task(host.agents.is_on(host.stock(agent, **address, **options), 60))
    try:
        await until(lambda: SECRET.encode() in device.received or query.done())
    finally:
        query.cancel()
        transport.close()
        await until(lambda: asyncio.all_tasks() == {asyncio.current_task()})
    assert SECRET.encode() in device.received, query.result()
    started = (tmp_path / "trace").read_text()
    assert f'bin/{program}", [' in started
    assert "s3cr" not in started + "".join(host.unit_arguments())
