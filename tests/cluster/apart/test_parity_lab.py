"""raid5 across four hosts that all have a disk and can be heads. The first is the manager.

Each test ends by verifying every block of the volume, and scrubbing its parity.
"""

import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.cluster.apart.parity_volume import (
    CHUNK_BYTES,
    DEVICE,
    LIMIT_S,
    NAME,
    ParityVolume,
    print_diagnosis,
)
from tests.cluster.apart.security_fixtures import LOSSES, status, wait_for_all
from tests.cluster.matrix import STILL_S
from tests.lab.fixtures import PASSED
from tools.cluster import parity
from tools.cluster.cluster import Cluster, Writer, enrol, eventually, unite
from tools.cluster.deviations import Deviations
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.lab.disks import Disk
from tools.lab.guest import Guest
from tools.lab.lab import Lab
from tools.lab.network import NETWORKS
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import AttachmentState, LegState
from vastskyd.model.segment_layout import leg_data_length
from vastskyd.model.units import KIB, MD_DATA_OFFSET_BYTES, SECTOR_BYTES

pytestmark = pytest.mark.lab

DEVIATIONS = Deviations(
    one_manager="the tests lose two hosts at once, and the only database",
    no_tls="whole legs are rebuilt, and emulated AES carries 7 MB/s",
)
FOUNDERS, FOURTH = (MANAGER, "head2", "head3"), "head4"
DISK = "nvme0"
# The emptiest hosts get the journals, so the manager gets none.
PLAN = {name: [Disk(DISK, (256 if name == MANAGER else 512) * MIB)] for name in (*FOUNDERS, FOURTH)}
SLOW_COPIES = "[rebuild]\nrate_min_kib_s = 1024\nrate_max_kib_s = 1024\n"
REBUILT_MIB = 64
"""A leg of this volume takes over 20 s to rebuild at that rate."""
BLOCK_BYTES = 4 * KIB


class Site:
    """Keeps one lab for all tests, and replaces it after a failure: that is as fast as repairing
    it, and also works if a kernel hangs."""

    def __init__(self, debs: tuple[Path, ...]) -> None:
        self._debs = debs
        self._lab = Lab()
        self._cluster: Cluster | None = None

    def cluster(self) -> Cluster:
        if self._cluster is None:
            self.down()
            self._lab = Lab()
            hosts = Hosts(self._lab, heads=FOUNDERS, stores=())
            self._lab.up(PLAN, self._debs, hosts.prepare)
            unite(hosts, DISK, DEVIATIONS)
            self._cluster = Cluster(self._lab, hosts)
        return self._cluster

    def down(self) -> None:
        self._cluster = None
        self._lab.down()


@pytest.fixture(scope="module")
def site(lab_template: None, debs: tuple[Path, ...]) -> Iterator[Site]:
    made = Site(debs)
    yield made
    made.down()


@pytest.fixture
def founders(site: Site, request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """A cluster without volumes, which the fourth host may not have joined yet."""
    cluster = site.cluster()
    yield cluster
    if not request.node.stash.get(PASSED, False):
        print_diagnosis(cluster)
        site.down()


@pytest.fixture
def cluster(founders: Cluster) -> Cluster:
    add_fourth_host(founders)
    return founders


def add_fourth_host(cluster: Cluster) -> None:
    if FOURTH not in cluster.all:
        token = cluster.hosts.ask(requests.Token, "cluster token").token
        cluster[FOURTH].run(f"vastskyctl join {token} {cluster.hosts.addresses(FOURTH)}", 90)
        cluster.hosts.heads += (FOURTH,)
        cluster.online()
        enrol(cluster[FOURTH], DISK)


def reach(what: str, progress: Callable[[], float], least: float) -> None:
    """Returns when a copy has reached this share, and still has a good part ahead."""
    share = eventually(
        f"{what} reaches {least:.0%}", lambda: (now := progress()) >= least and now, LIMIT_S
    )
    print(f"{what} is at {share:.0%}")
    assert share < 0.85, f"{what} is too fast to be interrupted"


def widen_halfway(volume: ParityVolume) -> None:
    volume.cluster.put_settings(SLOW_COPIES)
    volume.cluster.ctl(f"volume set {NAME} --legs 4 --no-wait")
    eventually("the copy begins", lambda: parity.copied(volume.head), LIMIT_S)
    # dm-mirror only approximates the rate. The head's disk has an old and a new leg, and bounds it.
    volume.head.slow_disk(DISK, 2 * MIB)
    reach("the copy", lambda: parity.copied(volume.head), 0.45)


def finish_widening(volume: ParityVolume) -> None:
    def is_wide() -> bool:
        volume.writer.check()
        view = volume.view()
        (segment,) = view.segments
        return (segment.data_legs, len(segment.legs), len(view.journals)) == (3, 4, 1)

    volume.head.slow_disk(DISK, 0)
    volume.cluster.put_settings("")
    eventually("the volume has 3+1 legs and one journal", is_wide, LIMIT_S)
    eventually("the former array is stopped", lambda: len(parity.arrays(volume.head)) == 1, 60)
    assert volume.array().raid_disks == 4
    assert volume.leg_hosts() == set(PLAN)
    volume.wait_for("redundant")
    assert volume.view().tolerated_failures == 1
    volume.finish()


def lose_a_leg(volume: ParityVolume) -> Guest:
    """Pulls a disk that has a leg but no journal, and returns its host. No host is left to rebuild
    on."""
    host = volume.others()[0]
    host.unplug_disk(DISK)
    volume.wait_for("degraded")
    volume.writer.goes_on(20)
    assert volume.array().degraded == 1
    assert volume.view().tolerated_failures == 0
    return host


def begin_slow_rebuild(volume: ParityVolume) -> Guest:
    """Returns the host whose leg is being rebuilt."""
    volume.cluster.put_settings(SLOW_COPIES)
    host = lose_a_leg(volume)
    host.plug_disk(DISK)
    return host


def wait_until_online(cluster: Cluster, count: int) -> None:
    eventually(f"{count} hosts are online", lambda: cluster.hosts.online() == count, LIMIT_S)


def isolate(*hosts: Guest) -> None:
    for host in hosts:
        for network in NETWORKS:
            host.cut_silently(network)


def reconnect(host: Guest) -> None:
    for network in NETWORKS:
        host.restore(network)


def assert_fenced(volume: ParityVolume, former: Writer, acknowledged: int) -> None:
    """The former head stops its writer, without acknowledging more, and removes its devices."""
    assert former.result(LIMIT_S).exit != 0
    assert former.count() <= acknowledged + 1  # one write may have been complete but not noted
    eventually(
        "the former head has stopped its arrays",
        lambda: not has_array(volume.cluster, former.guest),
        LIMIT_S,
    )


def has_array(cluster: Cluster, host: Guest) -> bool:
    return any(line.endswith("array_state") for line in cluster.hosts.leftovers(host.name))


def data_offset(volume: ParityVolume, host: Guest) -> int:
    """Returns where the array's data begins on the host's disk."""
    (leg,) = (leg for leg in volume.view().segments[0].legs if leg.node == host.name)
    return leg.offset_bytes + MD_DATA_OFFSET_BYTES


@pytest.mark.qemu
def test_widening_to_a_new_host_survives_a_power_cut_of_the_head(founders: Cluster) -> None:
    volume = ParityVolume(founders, legs=3)
    add_fourth_host(founders)
    successor = volume.others()[0]
    widen_halfway(volume)
    former = volume.cut_power()
    assert volume.view().segments[0].data_legs == 2
    volume.fail_over(successor)
    founders.power_on(former.name)
    volume.writer.verify()
    volume.write()
    finish_widening(volume)


def test_head_with_a_leg_and_a_journal_copy_loses_power(cluster: Cluster) -> None:
    """The new head replays the journal into a degraded array. The lost leg is then rebuilt from the
    result, so any damage remains visible."""
    volume = ParityVolume(cluster, legs=4)
    assert volume.head.name in volume.journal_hosts()
    successor = volume.others()[0]
    former = volume.cut_power()
    volume.fail_over(successor)
    assert volume.array().degraded == 1
    cluster.power_on(former.name)
    volume.writer.verify()
    volume.write()
    volume.finish()


@pytest.mark.qemu
def test_head_loses_power_during_a_rebuild(cluster: Cluster) -> None:
    """The head's leg is one of the last three, so the volume waits for the head to boot."""
    volume = ParityVolume(cluster, legs=4, mib=REBUILT_MIB)
    assert volume.head.name in volume.journal_hosts()
    rebuilt = begin_slow_rebuild(volume)
    reach("the rebuild", lambda: volume.array().rebuilt, 0.25)
    head = volume.cut_power()
    states = {leg.node: leg.state for leg in volume.view().segments[0].legs}
    assert states[rebuilt.name] not in (LegState.IN_SYNC, LegState.JOINING)
    cluster.power_on(head.name)
    cluster.attached(NAME, LIMIT_S)
    volume.writer.verify()
    cluster.put_settings("")
    volume.write()
    volume.finish()


def test_io_waits_while_two_hosts_are_down(cluster: Cluster) -> None:
    volume = ParityVolume(cluster, legs=4)
    first, second = volume.others()

    # One after the other. The first to return has a stale leg, which does not help.
    first.kill()
    volume.wait_for("degraded")
    volume.writer.goes_on(20)
    second.kill()
    wait_until_online(cluster, 2)
    volume.wait_for("stalled")
    stalled_at = volume.writer.count()
    cluster.power_on(first.name)
    wait_until_online(cluster, 3)
    volume.assert_writes_wait(since=stalled_at)
    cluster.power_on(second.name)
    volume.writer.goes_on(20, LIMIT_S)
    volume.wait_for("redundant")
    volume.stop_and_verify()
    volume.write()

    # Both at once, for longer than the leg timeout, and back in the other order.
    isolate(first, second)
    wait_until_online(cluster, 2)
    volume.wait_for("stalled")
    volume.assert_writes_wait(since=volume.writer.count())
    reconnect(second)
    wait_until_online(cluster, 3)
    reconnect(first)
    volume.writer.goes_on(20, LIMIT_S)
    volume.finish()


@pytest.mark.qemu
def test_rebuild_window_does_not_depend_on_vastskyd(cluster: Cluster) -> None:
    volume = ParityVolume(cluster, legs=4, mib=REBUILT_MIB)
    begin_slow_rebuild(volume)
    eventually("a window holds writes", lambda: volume.array().holds_writes, LIMIT_S)
    cluster.kill_daemon(volume.head.name)
    assert volume.array().degraded, "the rebuild is too fast to be interrupted"
    volume.head.run("systemctl stop vastskyd", 60)  # cancels the automatic restart

    def is_complete() -> bool:
        array = volume.array()
        return not array.degraded and not array.holds_writes

    eventually("the rebuild completes and releases its window", is_complete, LIMIT_S)
    volume.writer.goes_on(20)
    volume.head.run("systemctl start vastskyd", 90)
    cluster.put_settings("")
    volume.finish()


def test_former_head_that_keeps_running_is_fenced(cluster: Cluster) -> None:
    volume = ParityVolume(cluster, legs=4)
    one, other = volume.head, volume.others()[0]

    # It reaches nobody.
    isolate(one)
    former = volume.fail_over(other)
    acknowledged = former.count()
    volume.writer.verify()
    volume.write()
    reconnect(one)
    assert_fenced(volume, former, acknowledged)
    volume.wait_for("redundant")
    volume.writer.goes_on(20)

    # It drops the manager's leg, and cannot report that. One of the three legs that the manager can
    # fence is then stale, and the new head has to wait for the fourth.
    assert MANAGER not in volume.journal_hosts()
    cluster.cut_off(other.name, MANAGER)
    eventually("the head drops a leg", lambda: volume.array().degraded, LIMIT_S)
    volume.writer.goes_on(20)
    former = volume.fail_over(one, "--no-wait")
    eventually("the new head assembles the journal", lambda: has_array(cluster, one), LIMIT_S)
    acknowledged = former.count()
    time.sleep(STILL_S)  # time to assemble the wrong legs
    assert volume.view().attachment is AttachmentState.ATTACHING
    cluster.join_again(other.name)
    assert_fenced(volume, former, acknowledged)
    cluster.attached(NAME, LIMIT_S)
    volume.writer.verify()
    volume.write()
    volume.finish()


@pytest.mark.qemu
def test_own_disk_refuses_writes_while_a_leg_is_out(cluster: Cluster) -> None:
    volume = ParityVolume(cluster, legs=4)
    pulled = lose_a_leg(volume)
    start = data_offset(volume, volume.head)
    end = start + leg_data_length(volume.view().size_bytes, data_legs=3)
    sectors = [offset // SECTOR_BYTES for offset in range(start, end, CHUNK_BYTES)]
    volume.head.fail_sectors(DISK, sectors, reads=False, writes=True)
    eventually("a write waits", lambda: volume.view().health == "stalled", LIMIT_S)
    volume.assert_writes_wait(since=volume.writer.count())
    volume.head.heal_sectors(DISK)
    volume.writer.goes_on(20, LIMIT_S)
    volume.writer.end()
    volume.writer.verify()
    volume.write()
    pulled.plug_disk(DISK)
    volume.finish()


@pytest.mark.qemu
def test_snapshot_and_growth(cluster: Cluster) -> None:
    volume = ParityVolume(cluster, legs=4)
    snapshot = f"{NAME}@before"

    def checksums() -> str:
        """Of the snapshot, and of the part that the volume has gained."""
        read = "dd bs=1M iflag=direct status=none"
        cluster.ctl(f"volume attach {snapshot}", LIMIT_S)
        script = f"{read} if={DEVICE}@before | md5sum; {read} if={DEVICE} skip=32 | md5sum"
        sums = volume.head.run(f"set -eo pipefail; {script}", LIMIT_S).stdout
        cluster.ctl(f"volume detach {snapshot}", LIMIT_S)
        return sums

    cluster.ctl(f"volume snapshot {NAME} before", LIMIT_S)
    volume.writer.goes_on()
    cluster.ctl(f"volume grow {NAME} 40M", LIMIT_S)
    gained = f"dd if=/dev/urandom of={DEVICE} bs=1M seek=32 count=8 iflag=fullblock oflag=direct"
    volume.head.run(gained, LIMIT_S)
    segments = volume.view().segments
    assert len(segments) > 1
    assert {(each.data_legs, each.parity_legs) for each in segments} == {(3, 1)}
    wanted = checksums()
    volume.writer.goes_on()
    volume.writer.end()

    # Another head must find the same, also when it has to reconstruct a leg of each segment.
    pulled, successor = volume.others()
    cluster.ctl(f"volume detach {NAME}", LIMIT_S)
    cluster.ctl(f"volume attach {NAME} {successor.name}", LIMIT_S)
    volume.writer = volume.writer.moved_to(successor)
    pulled.unplug_disk(DISK)
    volume.wait_for("degraded")
    assert checksums() == wanted
    pulled.plug_disk(DISK)
    volume.wait_for("redundant")
    volume.writer.verify()
    volume.write()
    volume.finish()


def test_scrub_counts_a_corrupted_block_and_repairs_only_on_request(cluster: Cluster) -> None:
    volume = ParityVolume(cluster, legs=4)
    host = volume.others()[0]
    # In the first row, whose data is the guard before the volume's content.
    offset = data_offset(volume, host)
    volume.writer.end()
    # md's stripe cache could hide the change from a running array.
    cluster.ctl(f"volume detach {NAME}", LIMIT_S)
    with host.disk_file(DISK).open("r+b") as disk:
        disk.seek(offset)
        disk.write(b"corrupted")
    cluster.ctl(f"volume attach {NAME} {volume.head.name}", LIMIT_S)
    volume.write()
    for _ in range(2):
        result = volume.scrub()
        assert (result.undecided_bytes, result.repaired_bytes) == (BLOCK_BYTES, 0), result.message
    assert f"volume {NAME}" in status(cluster)
    result = volume.scrub("--rewrite-parity")
    assert (result.undecided_bytes, result.repaired_bytes) == (0, BLOCK_BYTES), result.message
    volume.finish()


@pytest.mark.qemu
def test_widening_resumes_after_the_database_is_lost(cluster: Cluster) -> None:
    volume = ParityVolume(cluster, legs=3)
    widen_halfway(volume)
    cluster[MANAGER].run(f"systemctl kill --kill-whom=main -s KILL vastskyd; {LOSSES['empty']}")
    eventually("the loss is reported", lambda: "cluster recover" in status(cluster), 60)
    volume.writer.goes_on()
    wait_for_all(cluster)
    cluster.ctl("cluster recover --yes", 90)
    cluster.online()
    finish_widening(volume)
