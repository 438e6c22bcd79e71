"""Loads the CSI driver's rules on a node that masquerades a pod, in private namespaces."""

import sys
from ipaddress import ip_address

import pytest

from tests.requirements import require_program
from tests.services.namespace import namespace
from vastskyd.drivers.csi.packet_filter import ruleset

pytestmark = pytest.mark.long

SHARES = ("192.0.2.100", "2001:db8::100")
OTHER = "192.0.2.101"
NETWORK = f"""
mount -t tmpfs none /run
echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad
for name in pod lan; do
    ip netns add $name
    ip netns exec $name sh -c 'echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad'
    ip link add name $name up type veth peer name eth0 netns $name
    ip -netns $name link set eth0 up
done
for each in 192.0.2.1/24 2001:db8::1/64; do ip address add $each dev lan; done
for each in 10.0.0.1/24 fd00::1/64; do ip address add $each dev pod; done
for each in {SHARES[0]}/24 {SHARES[1]}/64 {OTHER}/24; do ip -n lan address add $each dev eth0; done
for each in 10.0.0.2/24 fd00::2/64; do ip -netns pod address add $each dev eth0; done
for router in 10.0.0.1 fd00::1; do ip -netns pod route add default via $router; done
echo 1 >/proc/sys/net/ipv4/ip_forward
echo 1 >/proc/sys/net/ipv6/conf/all/forwarding
nft 'add table inet pods
    add chain inet pods nat {{ type nat hook postrouting priority srcnat; }}
    add rule inet pods nat iifname pod masquerade
    add chain inet pods forward {{ type filter hook forward priority filter - 1; }}
    add rule inet pods forward accept'
"""
SERVER = """import signal, socket
kept = [socket.create_server(("", port), family=socket.AF_INET6, dualstack_ipv6=True)
        for port in (2049, 80)]
print("ready", flush=True)
signal.pause()"""
CLIENT = "import socket, sys; socket.create_connection(sys.argv[1:3], float(sys.argv[3]))"


def test_only_forwarded_nfs_to_a_share_is_dropped() -> None:
    require_program("nft", "nftables")
    with namespace() as node:
        node.sh(NETWORK)
        server = node.start("ip", "netns", "exec", "lan", sys.executable, "-c", SERVER)
        assert server.stdout.readline() == "ready\n"

        def load(*addresses: str) -> None:
            node.path("/run/rules").write_text(ruleset([*map(ip_address, addresses)]))
            node.run("nft", "--file", "/run/rules")

        def connect(address: str, port: int = 2049, *, pod: bool = True, wait_s: int = 30) -> str:
            inside = ("ip", "netns", "exec", "pod") if pod else ()
            client = (sys.executable, "-ISc", CLIENT, address, str(port), str(wait_s))
            return node.run(*inside, *client, check=False).stdout

        assert [connect(each) for each in SHARES] == ["", ""]
        load(OTHER)
        load(*SHARES)
        for share in SHARES:
            assert "timed out" in connect(share, wait_s=1)
            assert connect(share, pod=False) == connect(share, 80) == ""
        assert connect(OTHER) == ""
        load()
        assert connect(SHARES[0]) == ""
        assert node.sh("nft list tables") == "table inet pods\n"
