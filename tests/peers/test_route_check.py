"""Route checks with real sockets, between two network namespaces that a bridge connects."""

import select
import socket
import sys

import pytest

from tests.services.namespace import namespace
from vastskyd.model.state.route_faults import Symptom
from vastskyd.peers.route_check import check_route

NETWORK = """
mount -t tmpfs none /run
ip link add name switch up type bridge mcast_snooping 0
for n in 1 2; do
    ip netns add h$n
    ip link add name port$n mtu 9000 master switch up type veth peer name lan mtu 9000 netns h$n
    ip -n h$n address add 192.0.2.$n/24 dev lan
    ip -n h$n address add 2001:db8::$n/64 dev lan nodad
    ip -n h$n link set lan up
    ip -n h$n link set lo up
done
"""
# It accepts no connection, like an overloaded daemon.
SERVER = """
import socket
with socket.create_server(("::", 8884), family=socket.AF_INET6, dualstack_ipv6=True):
    input("ready\\n")
"""
CLIENT = """
import asyncio, sys
from vastskyd.peers import route_check
route_check.POLL_S = 0.01
for line in sys.stdin:
    address, port = line.split()
    found = asyncio.run(route_check.check_route("", address, int(port), large=True))
    print(*found or ["works"], flush=True)
"""


@pytest.mark.long
@pytest.mark.parametrize("prefix", ["192.0.2.", "2001:db8::"])
def test_faults_are_told_apart(prefix: str) -> None:
    with namespace() as space:
        space.sh(NETWORK)
        server = space.start("ip", "netns", "exec", "h2", sys.executable, "-c", SERVER)
        client = space.start("ip", "netns", "exec", "h1", sys.executable, "-c", CLIENT)
        assert server.stdout.readline() == "ready\n"

        def after(change: str, port: int = 8884) -> str:
            space.sh(change)
            client.stdin.write(f"{prefix}2 {port}\n")
            return client.stdout.readline().strip()

        assert any(after(":") == "works" for _ in range(20)), "the links come up"
        assert after(":", 10810) == "refused 0"
        assert after("ip link set port2 mtu 1500") == "loses-large 9000"
        assert after("ip link set port2 mtu 8980") == "loses-large 9000"
        assert after("ip -n h2 link set lan mtu 1500") == "works", "TCP negotiates the size"
        assert after(f"ip -n h2 route add blackhole {prefix}1") == "silent 0"
        for kind in ("blackhole", "unreachable", "prohibit"):
            assert after(f"ip -n h1 route replace {kind} {prefix}2") == "no-route 0"
        assert after("ip -n h1 link delete lan") == "no-route 0"


async def test_an_export_server_does_not_see_the_check() -> None:
    address = "127.0.0.1"
    with socket.create_server((address, 0)) as server:
        where = address, address, server.getsockname()[1]
        assert await check_route(*where, large=False) is None
        assert not select.select([server], [], [], 0.3)[0]
    assert await check_route(*where, large=False) == (Symptom.REFUSED, 0)


# Answers each TCP packet with "port unreachable", like a firewall's `reject`.
FIREWALL = """
import socket, struct, sys
is_v6 = ":" in sys.argv[1]
link = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(0x86DD if is_v6 else 0x800))
icmp = socket.socket(socket.AF_INET6 if is_v6 else socket.AF_INET, socket.SOCK_RAW, (1, 58)[is_v6])
link.settimeout(60)
print("ready", flush=True)
while packet := link.recv(48):
    if packet[6 if is_v6 else 9] == socket.IPPROTO_TCP:
        kind = 0x104 if is_v6 else 0x303
        checksum = -(kind + int.from_bytes(packet)) % 0xFFFF
        icmp.sendto(struct.pack("!HH4x", kind, checksum) + packet, (sys.argv[1], 0))
"""


@pytest.mark.long
@pytest.mark.parametrize("prefix", ["192.0.2.", "2001:db8::"])
def test_a_firewall_is_told_from_a_port_without_a_server(prefix: str) -> None:
    code = CLIENT.replace('""', f'"{prefix}1"').replace("large=True", "large=False")
    with namespace() as space:
        space.sh(NETWORK)
        client = space.start("ip", "netns", "exec", "h1", sys.executable, "-c", code)

        def finds(host: int, symptom: str) -> bool:
            client.stdin.write(f"{prefix}{host} 10810\n")
            return client.stdout.readline() == f"{symptom} 0\n"

        assert any(finds(2, "refused") for _ in range(20))
        space.sh(f"ip -n h1 neighbour add {prefix}3 lladdr 02:00:00:00:00:03 dev lan")
        assert finds(3, "silent")
        words = ("ip", "netns", "exec", "h2", sys.executable, "-c", FIREWALL, f"{prefix}1")
        assert space.start(*words).stdout.readline() == "ready\n"
        assert any(finds(3, "blocked") for _ in range(5))
