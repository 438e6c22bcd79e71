"""Probes for an address between two private network namespaces."""

import sys

import pytest

from tests.services.namespace import namespace

MAC = "02:00:00:00:00:07"
PROBE = """
import asyncio, sys
from vastskyd.services import address_probe
# Only silence takes the whole time, and a busy machine must not lose an answer.
for round_s, address in zip(sys.argv[1::2], sys.argv[2::2]):
    address_probe._ROUND_S = float(round_s)
    print(asyncio.run(address_probe.holder(address, {"192.0.2.20"})) or "nobody")
"""
ANSWER_S, SILENCE_S = "20", "0.05"


@pytest.fixture
def head():
    with namespace() as space:
        space.sh(f"""
            mount -t tmpfs none /run
            ip netns add other
            ip link add name lan type veth peer name lan address {MAC} netns other
            echo 0 >/proc/sys/net/ipv6/conf/lan/accept_dad
            ip link set lan up; ip -netns other link set lan up
        """)
        yield space


def probe(head, *arguments):
    return head.run(sys.executable, "-c", PROBE, *arguments).stdout.split()


@pytest.mark.long
@pytest.mark.parametrize("pattern", ["192.0.2.{}/24", "2001:db8::{}/64"], ids=["ipv4", "ipv6"])
def test_only_an_address_in_use_has_a_holder(head, pattern):
    own, used, free = (pattern.format(each) for each in (1, 7, 10))
    nodad = "nodad" * (":" in own)
    head.sh(f"ip address add {own} dev lan {nodad}")
    head.sh(f"ip -netns other address add {used} dev lan {nodad}")
    found = probe(head, ANSWER_S, used, ANSWER_S, own, SILENCE_S, free, ANSWER_S, "203.0.113.7/24")
    assert found == [MAC, "localhost", "nobody", "nobody"]
    neighbours = head.sh("ip -netns other neighbour show")
    assert free.partition("/")[0] not in neighbours, "the probe must not claim the address"


@pytest.mark.long
def test_proxy_arp_and_the_heads_floating_addresses_are_no_holders(head):
    head.sh("""
        for address in 192.0.2.1/24 192.0.2.20/32; do ip address add $address dev lan; done
        ip -netns other address add 192.0.2.7/24 dev lan
        ip -netns other link add name far up type veth peer name end
        ip -netns other route add 192.0.2.10 dev far
        cd /proc/sys/net/ipv4
        echo 1 | ip netns exec other tee $PWD/ip_forward $PWD/conf/lan/proxy_arp
        echo 0 | ip netns exec other tee $PWD/neigh/lan/proxy_delay
    """)
    assert probe(head, SILENCE_S, "192.0.2.10/24", SILENCE_S, "192.0.2.20/24") == 2 * ["nobody"]
