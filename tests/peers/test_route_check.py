"""Route checks with real sockets, between two network namespaces that a bridge connects."""

import sys

import pytest

from tests.transports.served.namespace import namespace

pytestmark = pytest.mark.long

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
