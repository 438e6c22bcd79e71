"""Moves the address of an iSCSI export or object store between real network namespaces."""

import asyncio
import select
import struct
import sys
from unittest.mock import MagicMock

import pytest

from tests.objects.program.process import PROGRAM, key_of
from tests.requirements import require_program
from tests.services.address_head import PORT
from tests.services.namespace import namespace
from tests.services.serving_fixtures import ID, ISCSI, SHARE, Host
from tests.waiting import HANG_LIMIT_S, block_until
from vastskyd.services import neighbours
from vastskyd.services.directory import Applied, SettingsDirectory
from vastskyd.services.target import ServedVolumes

SILENT_SERVER = f"""
import socket
listener = socket.create_server(("", {PORT}), family=socket.AF_INET6, dualstack_ipv6=True)
print("listening")
clients = []
while True:
    clients.append(listener.accept()[0])
    clients[-1].recv(1)
    print("request")
"""
EAGER_CLIENT = f"""
import socket, sys
while True:
    with socket.create_connection((sys.argv[1], {PORT})) as server:
        try:
            server.send(b"x")
            server.recv(1)
        except ConnectionResetError:
            print("reset")
"""
LATE_SERVER = f"""
import socket
listener = socket.create_server(("", {PORT}), family=socket.AF_INET6, dualstack_ipv6=True)
print("listening")
clients = [listener.accept()[0] for _ in range(2)]
print("connected")
input()
for client in clients:
    client.send(b"written")
"""
CLIENT_OF_TWO = f"""
import select, socket, sys
first, second = (socket.create_connection((ip, {PORT})) for ip in sys.argv[1:])
print(second.recv(7).decode(), len(select.select([first], [], [], 0.3)[0]))
"""
S3_CLIENT = """
import sys, boto3, botocore.config
url, *key = sys.argv[1:]
config = botocore.config.Config(proxies={})
s3 = boto3.Session(*key, region_name="us-east-1").client("s3", endpoint_url=url, config=config)
print(s3.create_bucket(Bucket="bucket")["ResponseMetadata"]["RetryAttempts"])
"""


def next_line(process):
    assert select.select([process.stdout], [], [], HANG_LIMIT_S)[0], "no output"
    return process.stdout.readline().strip()


class Lan:
    """The clients' host, whose neighbour entries live for 20 minutes, with a bridge for heads."""

    def __init__(self, host, pattern, path):
        self.host, self.path, self._pattern = host, path, pattern
        self.address = pattern.format(10)
        self.ip = self.address.partition("/")[0]
        host.sh(f"""
            mount -t tmpfs none /run
            ip link add name switch address 02:00:00:00:00:01 up type bridge mcast_snooping 0
            echo 1200000 | tee /proc/sys/net/ipv?/neigh/switch/base_reachable_time_ms
            echo 1200 | tee /proc/sys/net/ipv?/neigh/switch/delay_first_probe_time
            ip address add {self.own(1)} dev switch
        """)

    def own(self, number):
        return self._pattern.format(number) + " nodad" * (":" in self.ip)

    def client(self, code, *arguments):
        return self.host.start(sys.executable, "-uc", code, *arguments)


class Head:
    def __init__(self, lan, number, kind):
        self._lan, self.name = lan, f"head{number}"
        lan.host.sh(f"""
            ip netns add {self.name}
            ip link add name {self.name} master switch up type veth peer name lan netns {self.name}
            ip -netns {self.name} address add {lan.own(number)} dev lan
            for link in lo lan; do ip -netns {self.name} link set $link up; done
        """)
        (stubs := lan.path / "stubs").write_text("systemctl() { echo stopping; }")
        program = (sys.executable, "-um", "tests.services.address_head")
        arguments = (str(lan.path / self.name), kind, lan.address)
        self.daemon = self.start("env", f"BASH_ENV={stubs}", *program, *arguments)

    def start(self, *words):
        return self._lan.host.start("ip", "netns", "exec", self.name, *words)

    def listen(self):
        server = self.start(sys.executable, "-uc", SILENT_SERVER)
        assert next_line(server) == "listening"
        return server

    def do(self, command):
        self.daemon.stdin.write(f"{command}\n")
        assert next_line(self.daemon) == "done"


@pytest.fixture(params=["192.0.2.{}/24", "2001:db8::{}/64"], ids=["ipv4", "ipv6"])
def lan(request, tmp_path):
    with namespace() as host:
        yield Lan(host, request.param, tmp_path)


@pytest.mark.long
@pytest.mark.parametrize("kind", ["iscsi", "objects"])
def test_a_waiting_client_follows_the_address_there_and_back(lan, kind):
    """The client reconnects at once. The former head must neither accept nor refuse that."""
    heads = [Head(lan, number, kind) for number in (2, 3)]
    servers = [head.listen() for head in heads]
    heads[0].do("serve")
    client = lan.client(EAGER_CLIENT, lan.ip)
    assert next_line(servers[0]) == "request"
    for old, new in ((0, 1), (1, 0)):
        heads[old].do("withdraw")
        assert next_line(client) == "reset"
        heads[new].do("serve")
        assert next_line(servers[new]) == "request"


@pytest.mark.long
def test_a_move_costs_an_s3_request_one_retry(lan, tmp_path):
    old, new = (Head(lan, number, "objects") for number in (2, 3))
    ip, everywhere = (f"[{lan.ip}]", "[::]") if ":" in lan.ip else (lan.ip, "0.0.0.0")
    gateway = new.start(*PROGRAM, f"--listen={everywhere}:{PORT}", "--workers=1", f"{tmp_path}/s")
    assert any(line.startswith("S3 endpoint") for line in gateway.stdout)
    server = old.listen()
    old.do("serve")
    client = lan.client(S3_CLIENT, f"http://{ip}:{PORT}", *key_of(tmp_path / "s"))
    assert next_line(server) == "request"
    old.do("withdraw")
    block_until(lambda: lan.host.sh("ss -Htn state syn-sent"))
    new.do("serve")
    assert next_line(client) == "1"


class Link(Host):
    """A host that counts its announcements."""

    def __init__(self, root):
        super().__init__(root)
        self.is_up, self.sent = True, []
        self.target = ServedVolumes(
            self, self, root, root / "proc", interfaces=lambda: self.addresses
        )

    async def job(self, verb, units, extra_s=0.0):
        await super().job(verb, units)
        if "address" in self.running:
            (self.directory / "announced").write_text("lan\n")

    async def count(self):
        tasks = [each for each in asyncio.all_tasks() if each.get_name().startswith("announce")]
        await asyncio.wait_for(asyncio.gather(*tasks, return_exceptions=True), HANG_LIMIT_S)
        return len(self.sent)


@pytest.fixture
def link(tmp_path, monkeypatch):
    made = Link(tmp_path)
    monkeypatch.setattr(neighbours, "ROUNDS_S", (0, 0, 0))
    monkeypatch.setattr(neighbours, "has_carrier", lambda name: made.is_up)
    monkeypatch.setattr(neighbours, "announce", lambda *packet, **_: made.sent.append(packet))
    return made


async def test_an_address_is_announced_only_when_it_is_added(link):
    for _ in range(2):
        await link.target.serve(ISCSI)
        assert await link.count() == 3
    link.addresses.clear()
    await link.target.serve(ISCSI)
    assert await link.count() == 6


async def test_a_failed_announcement_is_reported_and_repeated(link, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(neighbours, "announce", MagicMock(side_effect=OSError("no buffer space")))
        await link.target.serve(ISCSI)
        assert not await link.count()
        assert "192.0.2.10: no buffer space" in (await link.target.status(ID)).problem
    assert not (await link.target.status(ID)).problem
    assert await link.count() == 1


@pytest.mark.parametrize("volume", [ISCSI, SHARE], ids=["host", "namespace"])
async def test_a_lost_carrier_is_reported_and_restarts_nothing(link, volume):
    await link.target.serve(volume)
    await link.count()
    link.is_up = False
    link.addresses.clear()  # as systemd-networkd does
    status = await link.target.status(ID)
    assert "lan has no carrier" in status.problem
    assert status.ready


@pytest.mark.parametrize("volume", [ISCSI, SHARE], ids=["host", "namespace"])
async def test_the_next_daemon_announces_until_the_address_is_withdrawn(link, volume):
    await asyncio.to_thread(link.do, "serve", volume)
    link.sent.clear()
    for count in (1, 2):
        await link.target.status(ID)
        assert await link.count() == count
    await link.target.withdraw_address(ID)
    await link.target.status(ID)
    assert await link.count() == 2


async def test_a_fenced_head_stops_announcing(link):
    await link.target.serve(ISCSI)
    SettingsDirectory(link.directory).mark_fenced()
    assert await link.count() == 1


def test_an_export_whose_start_was_interrupted_is_served_again(tmp_path):
    host = Host(tmp_path)
    host.do("serve", ISCSI)
    SettingsDirectory(host.directory).save(Applied(ISCSI, complete=False), {})
    assert not host.do("status", ID).ready


def test_infiniband_announcements_have_the_whole_link_address(tmp_path, monkeypatch):
    own, everyone, ip = bytes(range(20)), bytes(range(100, 120)), bytes((192, 0, 2, 10))
    (tmp_path / "lo").mkdir()
    for name, value in (("address", own), ("broadcast", everyone)):
        (tmp_path / "lo" / name).write_text(value.hex(":") + "\n")
    monkeypatch.setattr(neighbours, "query_link", lambda *_: struct.pack("H14s", 32, own))
    monkeypatch.setattr(neighbours, "_LINKS", tmp_path)
    monkeypatch.setattr(neighbours, "_send_arp", send_arp := MagicMock())
    monkeypatch.setattr(neighbours.socket, "socket", raw := MagicMock())
    neighbours.announce("lo", ip)
    request = bytes.fromhex("0020 0800 14 04 0001") + own + ip + bytes(20) + ip
    send_arp.assert_called_once_with("lo", request, everyone)
    neighbours.announce("lo", ip * 4)
    assert raw().__enter__().sendto.call_args.args[0][8:] == ip * 4 + b"\2\3\0\0" + own


@pytest.mark.long
def test_the_kernel_accepts_a_long_link_address():
    """Ethernet uses the first six bytes of it."""
    code = """if True:
        import socket
        from vastskyd.services.neighbours import _send_arp
        receiver = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(0x806))
        _send_arp("lo", b"request", bytes(range(1, 21)))
        assert receiver.recv(99) == bytes(range(1, 7)) + bytes(6) + b"\\x08\\x06request"
    """
    with namespace() as host:
        host.run(sys.executable, "-c", code)


@pytest.mark.long
def test_a_container_cannot_answer_from_a_withdrawn_address(lan):
    """A port that is published at the head's own address keeps its connections."""
    nft, head = require_program("nft", "nftables"), Head(lan, 2, "service")
    family, net, bits = ("ip6", "fd00::", "64 nodad") if ":" in lan.ip else ("ip", "10.0.0.", "24")
    rule = f"tcp dport {PORT} dnat to {net}2"
    chain = f"type nat hook prerouting priority dstnat; {rule};"
    lan.host.sh(f"""
        ip netns add box
        ip -netns head2 link add name box up type veth peer name out netns box
        ip -netns head2 address add {net}1/{bits} dev box
        ip -netns box address add {net}2/{bits} dev out
        ip -netns box link set out up
        ip -netns box route add default via {net}1
        echo 1 | ip netns exec head2 tee /proc/sys/net/ipv?/conf/all/forwarding
        ip netns exec head2 {nft} 'table {family} nat {{ chain ports {{ {chain} }}; }}'
    """)
    server = lan.host.start("ip", "netns", "exec", "box", sys.executable, "-uc", LATE_SERVER)
    assert next_line(server) == "listening"
    head.do("serve")
    client = lan.client(CLIENT_OF_TWO, lan.ip, lan.own(2).partition("/")[0])
    assert next_line(server) == "connected"
    head.do("withdraw")
    server.stdin.write("\n")
    assert next_line(client) == "written 0"
