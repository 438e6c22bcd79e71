"""Several managers over real members of etcd, which speak by TLS on the loopback."""

import asyncio
import os
import shutil
import socket
import time
from collections.abc import AsyncIterator
from http.client import HTTPConnection
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from tests.fakes.etcd import UNIT, EtcdHost, answers, one_member
from tests.free_port import free_port
from vastskyd.kernel.clock import SystemClock
from vastskyd.model.cluster.records import Node, Role
from vastskyd.model.errors import ConflictError, NoSpaceError, NotLeadingError, UnreachableError
from vastskyd.model.ids import ClusterId, NodeId
from vastskyd.model.state.member_report import MemberCondition
from vastskyd.model.units import MIB
from vastskyd.peers.ca import CertificateAuthority, NodeKey
from vastskyd.ports.shared_records import SharedLimits
from vastskyd.ports.store import Store
from vastskyd.store.etcd.gateway import Gateway
from vastskyd.store.etcd.lead import Lead
from vastskyd.store.etcd.members import SEARCH_PATH, SETTINGS, EtcdMembers, urls
from vastskyd.store.etcd.records import EtcdRecords
from vastskyd.store.etcd.space import reclaim_space

ROWS = (("volumes", "v1", b"one"), ("nodes", "a/b", b"\0\xff"))
LIMIT_S = 60


class ManagerHost:
    """The part of a manager's host that shares records."""

    def __init__(self, folder: Path, number: int, authority: CertificateAuthority) -> None:
        self.id = NodeId(f"m{number}")
        self.address = f"127.0.0.{number}"
        self.authority = authority
        self.etcd = EtcdHost(folder / self.id)
        self.certify(authority, authority.certificate_pem)
        self.data = self.etcd.folder / "state"
        self.use_addresses(self.address)
        self.records = EtcdRecords(self.id, self.etcd.gateway, self.etcd.folder / "manager.db")

    def use_addresses(self, *addresses: str) -> None:
        self.members = EtcdMembers(
            self.id,
            addresses,
            self.etcd.folder,
            self.etcd.runtime,
            self.etcd.gateway,
            self.etcd.run,
            self.data,
        )

    def certify(
        self, authority: CertificateAuthority, trusted_pem: str, *, is_manager: bool = True
    ) -> None:
        key = NodeKey.create()
        # All members connect from 127.0.0.1, like hosts that were given a secondary address.
        addresses = (self.address,)
        issued = authority.issue(
            key.csr_pem(), self.id, addresses, SystemClock().now_s(), is_manager=is_manager
        )
        key.save(self.etcd.runtime / "tls", issued, trusted_pem)

    @property
    def node(self) -> Node:
        roles = (Role.MANAGER,)
        return Node(id=self.id, roles=roles, addresses=(self.address,), port=1, export_port=2)


def new_authority() -> CertificateAuthority:
    return CertificateAuthority.create(ClusterId("c" * 16), SystemClock().now_s())


@pytest.fixture
async def hosts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[list[ManagerHost]]:
    monkeypatch.setattr("vastskyd.store.etcd.members.PORT", free_port())
    authority = new_authority()
    made = [ManagerHost(tmp_path, number, authority) for number in range(1, 5)]
    yield made
    for host in made:
        host.etcd.kill()
        host.records.close()


async def found(host: ManagerHost, token: str = "first") -> None:
    await host.members.found(token)
    async with asyncio.timeout(LIMIT_S):
        while True:
            try:
                return await host.members.reserve()
            except UnreachableError:
                await asyncio.sleep(0.1)


async def add(leader: ManagerHost, other: ManagerHost) -> None:
    """As manager/leadership/manager_changes.py does."""
    async with asyncio.timeout(LIMIT_S):
        while True:
            try:
                if await leader.members.promote(other.address):
                    return
                await other.members.start(await leader.members.add(other.node))
            except UnreachableError:  # etcd wants some time between two of them
                pass
            await asyncio.sleep(0.2)


async def remove(leader: ManagerHost, dead: ManagerHost) -> None:
    """etcd refuses until it has noticed that the member is dead, to protect its quorum."""
    async with asyncio.timeout(LIMIT_S):
        while True:
            try:
                return await leader.members.remove(dead.address)
            except UnreachableError:
                await asyncio.sleep(0.1)


async def is_led(host: ManagerHost, leader: NodeId) -> None:
    """Waits until the host says so."""
    async with asyncio.timeout(LIMIT_S):
        while True:
            try:
                if await host.records.claim() == leader:
                    return
            except UnreachableError:
                pass
            await asyncio.sleep(0.1)


async def test_members_come_and_go_while_records_are_written(hosts: list[ManagerHost]) -> None:
    first, second, third, fourth = hosts
    await found(first)
    await first.records.fill(ROWS)
    await is_led(first, first.id)
    store = await first.records.open()
    assert sorted(store.rows()) == sorted(ROWS)
    await add(first, second)
    await store.commit_in_thread((("volumes", "v2", b"two"),), ())
    await add(first, third)
    assert set((await first.members.members()).values()) == {True}
    third.etcd.kill()
    await store.commit_in_thread((("volumes", "v3", b"three"),), (("volumes", "v1"),))
    await remove(first, third)
    await add(first, fourth)
    assert set(await first.members.members()) == {h.address for h in (first, second, fourth)}
    # The leader's host is lost: another one has all that was committed, and the old store is void.
    first.etcd.kill()
    await is_led(second, second.id)
    after = await second.records.open()
    assert {key for _, key, _ in after.rows("volumes")} == {"v2", "v3"}
    first.etcd.start()
    await is_led(first, second.id)
    with pytest.raises(NotLeadingError):
        await store.commit_in_thread((("volumes", "v4", b""),), ())


async def test_lease_of_a_silent_leader_is_replaced_but_not_its_reservation(
    hosts: list[ManagerHost],
) -> None:
    first, second, *_ = hosts
    await found(first)
    await add(first, second)
    assert await second.records.claim(replaces=first.id) == first.id
    await first.records.fill(ROWS)
    await is_led(first, first.id)
    store = await first.records.open()
    assert await second.records.claim(replaces="another") == first.id
    assert await second.records.claim(replaces=first.id) == second.id
    await second.records.open()
    with pytest.raises(NotLeadingError):
        await store.commit_in_thread((("volumes", "v4", b""),), ())
    await first.records.resign()
    assert await first.records.claim() == second.id


def is_followed(host: ManagerHost) -> bool:
    """Waits until the host has all records."""
    ends_s = time.monotonic() + LIMIT_S
    while time.monotonic() < ends_s:
        if host.records._followed.at(1, 0) is not None:
            return True
        time.sleep(0.05)
    return False


async def test_a_standby_has_the_records_before_it_leads(
    hosts: list[ManagerHost], monkeypatch: pytest.MonkeyPatch
) -> None:
    first, second = hosts[:2]
    await found(first)
    await first.records.fill(ROWS)
    await is_led(first, first.id)
    await add(first, second)
    store = await first.records.open()
    await is_led(second, first.id)
    assert await asyncio.to_thread(is_followed, second), "they were not read"
    for number in range(300):
        puts = (("volumes", f"n{number}", b"%d" % number),)
        await store.commit_in_thread(puts, (("volumes", f"n{number - 3}"),))
    await first.records.resign()
    await is_led(second, second.id)

    def refuse(*_: object, **__: object) -> None:
        pytest.fail("it reads all records")

    monkeypatch.setattr("vastskyd.store.etcd.records.read_records", refuse)
    second.records.limits = SharedLimits(LIMIT_S)
    after = await second.records.open()
    last = {("volumes", f"n{number}", b"%d" % number) for number in (297, 298, 299)}
    assert set(after.rows()) == {*ROWS, *last}


async def test_without_a_majority_nothing_is_decided_but_all_can_be_read(
    hosts: list[ManagerHost],
) -> None:
    first, second = hosts[:2]
    await found(first)
    await first.records.fill(ROWS)
    await add(first, second)
    second.etcd.kill()
    with pytest.raises(UnreachableError):
        await first.records.claim()
    assert sorted(await first.records.last_known()) == sorted(ROWS)
    await first.members.end()
    assert not (first.etcd.folder / "state").exists()


async def test_a_host_that_is_no_manager_gets_no_records(hosts: list[ManagerHost]) -> None:
    """Its certificate is valid, but lacks the managers' name."""
    first, second = hosts[:2]
    second.certify(second.authority, second.authority.certificate_pem, is_manager=False)
    await found(first)
    await first.records.fill(ROWS)
    membership = await first.members.add(second.node)
    await second.members.start(membership)
    await asyncio.to_thread(second.etcd.wait)
    assert "cannot fetch cluster info" in second.etcd.log()
    assert not await first.members.promote(second.address)
    second.certify(second.authority, second.authority.certificate_pem)
    await second.members.use_certificates()
    await add(first, second)


@pytest.mark.long
async def test_successor_removes_the_former_leader(hosts: list[ManagerHost]) -> None:
    """The last steps of a change to a single manager that is not the leader."""
    first, second = hosts[:2]
    await found(first)
    await first.records.fill(ROWS)
    await is_led(first, first.id)
    await add(first, second)
    await first.records.resign()
    await is_led(second, second.id)
    await remove(second, first)
    await is_led(second, second.id)
    assert await second.members.members() == {second.address: True}
    assert sorted((await second.records.open()).rows()) == sorted(ROWS)


async def test_member_is_identified_by_any_of_its_addresses(tmp_path: Path) -> None:
    """etcd returns a member's URLs sorted as text."""
    addresses = ("127.9.0.2", "127.10.0.2")
    node = Node(id=NodeId("b"), roles=(), addresses=addresses, port=1, export_port=2)
    with one_member(tmp_path) as gateway:
        members = EtcdMembers(NodeId("m"), ("127.0.0.1",), tmp_path, tmp_path, gateway, None)
        membership = await members.add(node)
        assert await members.members() == {"127.0.0.1": True, "127.10.0.2": False}
        assert await members.add(node) == membership
        await members.remove(addresses[0])
        assert await members.members() == {"127.0.0.1": True}


async def test_raft_log_is_truncated_after_a_thousand_commits(tmp_path: Path) -> None:
    """etcd keeps all log entries in memory until it writes a snapshot."""
    with one_member(tmp_path) as gateway:
        for _ in range(1010):
            gateway.call("kv/put", {"key": "YQ==", "value": "YQ=="})
        async with asyncio.timeout(10):
            while not any(tmp_path.glob("state/member/snap/*.snap")):  # noqa: ASYNC110, ASYNC240
                await asyncio.sleep(0.05)


async def overwrite(store: Store, times: int) -> None:
    for _ in range(times):
        await store.commit_in_thread((("volumes", "v", bytes(MIB)),), ())


async def test_a_full_database_takes_commits_again(tmp_path: Path) -> None:
    """What fills it was overwritten long ago."""
    with one_member(tmp_path, "--quota-backend-bytes", str(16 * MIB)) as gateway:
        records = EtcdRecords(NodeId("m"), gateway, tmp_path / "manager.db")
        store = await records.open()
        assert not reclaim_space(gateway)
        with pytest.raises(NoSpaceError):
            await overwrite(store, 40)
        with pytest.raises(NoSpaceError):
            await store.commit_in_thread((("volumes", "v", b"small"),), ())
        assert reclaim_space(gateway)
        await store.commit_in_thread((("volumes", "v", b"small"),), ())
        assert list(store.rows()) == [("volumes", "v", b"small")]
        records.close()


@pytest.mark.parametrize("words", ["database space exceeded", "reworded"])
async def test_commit_that_is_applied_despite_the_quota_succeeds(
    tmp_path: Path, words: str
) -> None:
    """etcd checks its quota before proposing a commit, and again while applying it. A commit that
    only fails the second check is applied nevertheless."""

    with one_member(tmp_path) as gateway:
        call = gateway.call

        def full_while_applying(method, *arguments):
            answer = call(method, *arguments)
            if method == "kv/txn":
                raise ConflictError(f"etcd: etcdserver: mvcc: {words}")
            return answer

        gateway.call = full_while_applying
        records = EtcdRecords(NodeId("m"), gateway, tmp_path / "manager.db")
        store = await records.open()
        for content in (b"first", b"second"):
            await store.commit_in_thread((("volumes", "v", content),), ())
            assert list(store.rows()) == [("volumes", "v", content)]
        records.close()


async def test_commit_that_is_refused_in_unknown_words_fails_with_them(tmp_path: Path) -> None:
    with one_member(tmp_path, "--max-request-bytes", "1000") as gateway:
        records = EtcdRecords(NodeId("m"), gateway, tmp_path / "manager.db")
        store = await records.open()
        with pytest.raises(ConflictError, match="too large"):
            await store.commit_in_thread((("volumes", "v", bytes(2000)),), ())
        await store.commit_in_thread((("volumes", "v", b"small"),), ())
        assert list(store.rows()) == [("volumes", "v", b"small")]
        records.close()


async def test_the_ca_is_replaced_while_members_run(hosts: list[ManagerHost]) -> None:
    """First all trust both, then all have new certificates, then nobody trusts the old one."""
    first, second = hosts[:2]
    await found(first)
    await first.records.fill(ROWS)
    await add(first, second)
    old, new = hosts[0].authority, new_authority()
    both = old.certificate_pem + new.certificate_pem
    for authority, trusted in ((old, both), (new, both), (new, new.certificate_pem)):
        for host in (first, second):
            host.certify(authority, trusted)
            await host.members.use_certificates()
            await is_led(first, first.id)
    before = second.etcd.log()
    await second.members.use_certificates()
    assert second.etcd.log() == before, "nothing has changed, so it was not restarted"


async def test_standby_forgets_an_abandoned_etcd_cluster(hosts: list[ManagerHost]) -> None:
    """The new cluster has the same hosts, and its revisions start again."""
    first, second = hosts[:2]
    await found(first)
    for _ in range(20):
        await first.records.fill((("volumes", "stale", b""),))
    await add(first, second)
    await is_led(second, first.id)
    assert await asyncio.to_thread(is_followed, second)
    await found(first, "second")
    assert await first.members.members() == {first.address: True}
    await add(first, second)
    await first.records.fill(ROWS)
    await is_led(second, first.id)
    ends_s = time.monotonic() + LIMIT_S
    while (followed := set(second.records._followed.at(1, 0) or ())) != set(ROWS):
        assert time.monotonic() < ends_s, followed
        await asyncio.sleep(0.05)


async def test_member_starts_after_a_boot_and_restarts_only_for_a_change(
    hosts: list[ManagerHost],
) -> None:
    host = hosts[0]
    await found(host)
    await host.members.use_certificates()
    assert host.etcd.starts == 1
    host.etcd.kill()
    for path in host.etcd.runtime.glob("etcd*"):
        path.unlink()
    assert f"ConditionPathExists=%t/vastsky/{SETTINGS}" in UNIT.read_text()
    await host.members.use_certificates()
    await is_led(host, host.id)
    host.members.limits = SharedLimits.of(12)
    await host.members.use_certificates()
    await found(host)
    # etcd's shortest lease is one and a half election timeouts.
    assert host.etcd.gateway.call("lease/grant", {"TTL": 1})["TTL"] == "3"


async def test_errors_distinguish_a_slow_member_from_a_stopped_one(
    hosts: list[ManagerHost],
) -> None:
    host = hosts[0]
    with pytest.raises(UnreachableError, match="etcd is not running"):
        await host.records.claim()
    await found(host)
    host.etcd.pause()
    host.etcd.gateway.limits = SharedLimits(0.5)
    with pytest.raises(UnreachableError, match="etcd did not answer within 1 s") as raised:
        await host.records.claim()
    assert "timeouts.dead_after_s" in raised.value.hint


async def test_lease_follows_the_timeout_setting(tmp_path: Path) -> None:
    with one_member(tmp_path) as gateway:
        for dead_after_s, lease in ((1, "5"), (6, "5"), (30, "25"), (600, "100")):
            gateway.limits = SharedLimits.of(dead_after_s)
            records = EtcdRecords(NodeId("m"), gateway, tmp_path / "manager.db")
            await records.claim()
            (granted,) = gateway.call("lease/leases", {})["leases"]
            assert gateway.call("lease/timetolive", granted)["grantedTTL"] == lease
            await records.resign()
            records.close()


async def works(host: ManagerHost) -> None:
    async with asyncio.timeout(LIMIT_S):
        while (await host.members.check()).condition is not MemberCondition.WORKING:  # noqa: ASYNC110
            await asyncio.sleep(0.1)


async def fails_to_start(host: ManagerHost) -> None:
    host.etcd.start()
    exited = asyncio.create_task(asyncio.to_thread(host.etcd.wait))
    while not (await asyncio.wait([exited], timeout=0.1))[0]:
        assert not answers(host.etcd.gateway), "it has started"
    await exited


def peer_port() -> int:
    return int(urls(["host"])[0].rpartition(":")[2])


def corrupt(path: Path, offset: int, length: int) -> None:
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(b"Z" * length)


DAMAGES = {
    "log header": lambda data: corrupt(next(data.glob("member/wal/*.wal")), 0, 4096),
    "log entry": lambda data: corrupt(next(data.glob("member/wal/*.wal")), 20_000, 10),
    "empty log": lambda data: os.truncate(next(data.glob("member/wal/*.wal")), 0),
    "database header": lambda data: corrupt(data / "member/snap/db", 0, 8192),
    "database pages": lambda data: corrupt(data / "member/snap/db", 8192, MIB),
    "short database": lambda data: os.truncate(data / "member/snap/db", 8192),
}
LARGE_ROWS = (("volumes", "v", b"v" * 50_000),)


@pytest.mark.parametrize("damage", DAMAGES)
async def test_corrupt_files_are_recognized(hosts: list[ManagerHost], damage: str) -> None:
    host = hosts[0]
    await found(host)
    await host.records.fill(LARGE_ROWS)
    await works(host)
    host.etcd.kill()
    assert await host.members.diagnose() is None
    DAMAGES[damage](host.data)
    await fails_to_start(host)
    assert (await host.members.check()).condition is MemberCondition.FAILED
    assert (await host.members.diagnose()).condition is MemberCondition.DAMAGED, host.etcd.log()


async def test_occupied_port_is_no_damage(hosts: list[ManagerHost]) -> None:
    host = hosts[0]
    await found(host)
    host.etcd.kill()
    with socket.create_server((host.address, peer_port())):
        await fails_to_start(host)
    cause = await host.members.diagnose()
    assert cause.condition is MemberCondition.FAILED
    assert "address already in use" in cause.message


async def test_first_member_does_not_found_again_without_its_data(hosts: list[ManagerHost]) -> None:
    host = hosts[0]
    await found(host)
    await host.records.fill(ROWS)
    await works(host)
    host.etcd.kill()
    await found(host)
    assert sorted((await host.records.open()).rows()) == sorted(ROWS)
    shutil.rmtree(host.data)
    assert (await host.members.check()).condition is MemberCondition.DAMAGED
    host.etcd.kill()
    await fails_to_start(host)
    assert (await host.members.check()).condition is MemberCondition.DAMAGED


async def test_damaged_member_works_again_as_a_new_one(hosts: list[ManagerHost]) -> None:
    first, second, third = hosts[:3]
    await found(first)
    await first.records.fill(LARGE_ROWS)
    await add(first, second)
    await add(first, third)
    await works(first)
    first.etcd.kill()
    DAMAGES["log entry"](first.data)
    await fails_to_start(first)
    await remove(second, first)
    await add(second, first)
    assert await first.members.diagnose() is None
    await works(first)
    second.etcd.kill()
    await is_led(first, first.id)
    assert tuple((await first.records.open()).rows()) == LARGE_ROWS


async def test_no_member_is_added_while_a_voter_is_down(hosts: list[ManagerHost]) -> None:
    first, second, third, fourth = hosts
    await found(first)
    await add(first, second)
    await add(first, third)
    third.etcd.kill()
    await asyncio.sleep(6)  # etcd also refuses for 5 s after any member has connected
    await works(first)
    with pytest.raises(UnreachableError, match="all its members"):
        await first.members.add(fourth.node)
    await remove(first, third)
    await add(first, fourth)


async def test_member_works_only_as_a_voter_of_a_majority(hosts: list[ManagerHost]) -> None:
    first, second = hosts[:2]
    await found(first)
    await second.members.start(await first.members.add(second.node))
    async with asyncio.timeout(LIMIT_S):
        while (await second.members.check()).condition is not MemberCondition.JOINING:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
    await add(first, second)
    await works(second)
    first.etcd.kill()
    assert (await second.members.check()).condition is MemberCondition.FAILED


async def test_member_starts_while_an_address_is_absent(hosts: list[ManagerHost]) -> None:
    host = hosts[0]
    host.use_addresses(host.address, "192.0.2.3")
    await found(host)
    await works(host)
    # Any address that appears later is served, too.
    socket.create_connection(("127.0.0.9", peer_port())).close()


@pytest.mark.parametrize(
    ("version", "prefix"),
    [("3.4.23", "EXPERIMENTAL_"), ("3.5.16", "EXPERIMENTAL_"), ("3.6.0", ""), ("3.10.1", "")],
)
async def test_option_has_the_name_that_the_version_accepts(
    hosts: list[ManagerHost], monkeypatch: pytest.MonkeyPatch, version: str, prefix: str
) -> None:
    monkeypatch.setattr("tests.fakes.etcd._version", lambda: f"etcd Version: {version}\n")
    await hosts[0].members.found("first")
    options = (hosts[0].etcd.runtime / SETTINGS).read_text().split()
    expected = f"ETCD_{prefix}PEER_SKIP_CLIENT_SAN_VERIFICATION=true"
    assert [each for each in options if "_SAN_" in each] == [expected]


async def test_program_is_searched_where_the_unit_does(
    hosts: list[ManagerHost], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert f"ExecSearchPath={SEARCH_PATH}\n" in UNIT.read_text()
    monkeypatch.setattr("vastskyd.store.etcd.members.SEARCH_PATH", f"{tmp_path}/a:{tmp_path}")
    assert (await hosts[0].members.diagnose()).message == "etcd is not installed"
    (tmp_path / "etcd").touch(0o755)
    assert hosts[0].members.can_start()


async def test_leader_with_a_hung_disk_loses_its_lease(hosts: list[ManagerHost]) -> None:
    """Such a member still renews leases, but serves neither reads nor writes."""
    first, second = hosts[:2]
    await found(first)
    await add(first, second)
    await is_led(first, first.id)
    call = first.etcd.gateway.call

    def hung(method, *arguments):
        if method.startswith("kv/"):
            raise UnreachableError("etcd did not answer")
        return call(method, *arguments)

    first.etcd.gateway.call = hung
    async with asyncio.timeout(4 * first.records.limits.lease_s):
        await is_led(second, second.id)


async def test_each_manager_knows_the_records_after_a_reboot_without_a_majority(
    hosts: list[ManagerHost],
) -> None:
    leader, follower = hosts[:2]
    cluster, old, new = (("cluster", "c", b"\x80"), *(("volumes", k, b"\x80") for k in "ab"))
    await found(leader)
    await add(leader, follower)
    await leader.records.fill([cluster, old])
    await is_led(follower, leader.id)
    await (await leader.records.open()).commit_in_thread((new,), (old[:2],))
    for host in (leader, follower):
        copy = host.etcd.folder / "manager.db.copy"
        async with asyncio.timeout(LIMIT_S):
            while not copy.exists() or await host.records.last_known() != [cluster, new]:  # noqa: ASYNC110
                await asyncio.sleep(0.1)
    for host in (leader, follower):
        host.etcd.kill()
        host.records.close()
        host.records = EtcdRecords(host.id, host.etcd.gateway, host.etcd.folder / "manager.db")
    follower.etcd.start()
    assert (
        await leader.records.last_known() == await follower.records.last_known() == [cluster, new]
    )


@pytest.mark.long
async def test_etcds_leader_hands_over(hosts: list[ManagerHost]) -> None:
    first, second = hosts[:2]
    await found(first)
    await add(first, second)
    for _ in range(2):  # a follower does nothing
        await first.members.hand_over([second.address])
        status = second.etcd.gateway.call("maintenance/status", {})
        assert status["leader"] == status["header"]["member_id"]


@pytest.mark.long
async def test_commit_outlasts_a_stall_unless_it_is_abandoned(hosts: list[ManagerHost]) -> None:
    host = hosts[0]
    await found(host)
    store = await host.records.open()
    host.etcd.pause()
    asyncio.get_running_loop().call_later(8, host.etcd.resume)
    await store.commit_in_thread(ROWS, ())
    assert sorted(store.rows()) == sorted(ROWS)
    host.etcd.pause()
    asyncio.get_running_loop().call_later(1, host.records.abandon)
    with pytest.raises(UnreachableError):
        await asyncio.wait_for(store.commit_in_thread(ROWS, ()), 10)


@pytest.mark.long
async def test_lease_is_kept_while_each_request_takes_3_s(hosts: list[ManagerHost]) -> None:
    host = hosts[0]
    await found(host)
    await is_led(host, host.id)
    call = host.etcd.gateway.call
    leases = call("lease/leases", {})["leases"]
    for delay_s in (1.5, 3):
        host.etcd.gateway.call = lambda *words, s=delay_s: time.sleep(s) or call(*words)
        await asyncio.sleep(5 * delay_s)
    assert call("lease/leases", {}).get("leases") == leases


def test_longer_lease_is_renewed_less_often() -> None:
    gateway = Mock(limits=SharedLimits.of(60), call=lambda *_: {"ID": "1", "succeeded": True})
    lead = Lead(NodeId("m"), gateway)
    lead._resigned = resigned = Mock()
    lead.claim("")
    lead._renewing.join()
    assert 5 < resigned.wait.call_args.args[0] <= 10


def test_standby_defers_to_a_leader_until_that_resigns(tmp_path: Path) -> None:
    with one_member(tmp_path) as gateway:
        old, new = Lead(NodeId("old"), gateway), Lead(NodeId("new"), gateway)
        assert old.claim("") == new.claim("old") == "old"
        gateway.call("lease/revoke", *gateway.call("lease/leases", {})["leases"])
        assert (new.claim("old"), old.claim("")) == ("", "old")
        old.resign()
        assert new.claim("old") == "new"
        new.resign()


def test_only_a_recent_slow_request_extends_the_timeout(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    now_s, timeouts_s = 0, []

    def hang(connection: HTTPConnection) -> None:
        nonlocal now_s
        if connection._path == tmp_path:  # threads of earlier tests may still renew leases
            timeouts_s.append(connection.timeout)
            now_s += connection.timeout
        raise TimeoutError

    clock = SimpleNamespace(monotonic=lambda: now_s)
    monkeypatch.setattr("vastskyd.store.etcd.gateway.time", clock)
    monkeypatch.setattr("vastskyd.store.etcd.gateway._UnixConnection.connect", hang)
    gateway = Gateway(tmp_path)
    for pause_s in (0, 0, 6):
        now_s += pause_s
        with pytest.raises(UnreachableError):
            gateway.call("kv/txn", {})
    assert timeouts_s == [2, 6, 2]
