"""The faults and repairs that earlier releases have recorded are still known."""

from contextlib import closing, nullcontext
from pathlib import Path
from typing import Any

import msgspec
import pytest

from tests.samples import lost, previous, sample, since, stored_in, whole
from tools.releases.history import RELEASES
from tools.releases.samples.pair import open_files
from tools.releases.samples.text import unpack, unpack_directory
from vastskyd.manager.age_monitor import check_age
from vastskyd.manager.rules.hosts.ages import proves_rollback
from vastskyd.manager.state.cluster_state import ClusterState, load
from vastskyd.manager.state.kept_legs import kept_extents, recovered_kept_at
from vastskyd.manager.state.split_brains import has_split_brain
from vastskyd.model import ages
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.errors import VastskyError
from vastskyd.model.ondisk.disk_metadata import DiskDescription
from vastskyd.model.ondisk.disk_metadata_codec import decode
from vastskyd.model.ondisk.disk_metadata_slots import choose
from vastskyd.model.protocol.peer_requests import ANSWERS, BY_METHOD
from vastskyd.model.protocol.previous_release import RELEASE
from vastskyd.model.units import MIB

METHODS = {"lost_block": "find_bad_sectors", "split_brain": "compare_history"}
all_faults = pytest.mark.parametrize(
    ("version", "fault"),
    [(v, fault) for v, each in RELEASES.items() if each.level > 4 for fault in sample(v, "faults")],
)


def unpacked(text: str) -> Any:
    return msgspec.msgpack.decode(unpack(text))


def disks(cluster: dict[str, Any]) -> list[DiskDescription]:
    return [choose(tuple(map(unpack, slots))).description for slots in cluster["slots"].values()]


@all_faults
def test_stored_state_opens_without_loss(version: str, fault: str) -> None:
    cluster = sample(version, "faults")[fault]
    records = load(raw := unpacked(cluster["records"]))
    for kind, entries in raw.items():
        stored = {key: msgspec.msgpack.decode(content) for key, content in entries.items()}
        now = {str(key): whole(each) for key, each in getattr(records, kind).items()}
        assert list(lost(stored, now, kind)) == []
    for slot in (unpack(each) for slots in cluster["slots"].values() for each in slots):
        assert list(lost(stored_in(slot), whole(decode(slot)[0]))) == []
    identities = msgspec.convert(cluster["identities"], tuple[Identity, ...])
    assert list(lost(cluster["identities"], whole(identities))) == []


@previous
@pytest.mark.parametrize("fault", sample(RELEASE, "faults"))
def test_messages_decode_without_loss(version: str, fault: str) -> None:
    messages = unpacked(sample(version, "faults")[fault]["messages"])
    assert METHODS.get(fault, "apply_document") in {method for method, _, _ in messages}
    for method, asked, answered in messages:
        for kind, content in ((BY_METHOD[method], asked), (ANSWERS[BY_METHOD[method]], answered)):
            now = whole(msgspec.msgpack.decode(content, type=kind))
            assert list(lost(msgspec.msgpack.decode(content), now, method)) == []


@since(5)
def test_a_lost_range_and_its_kept_leg(version: str) -> None:
    cluster = sample(version, "faults")["lost_block"]
    records = load(unpacked(cluster["records"]))
    volume = records.volume("v")
    assert [(e.offset_bytes, e.length_bytes) for e in volume.lost_ranges] == [(2 * MIB, MIB)]
    (kept,) = kept_extents(records, volume.id)
    on_disks = {extent.id: extent for disk in disks(cluster) for extent in disk.extents}
    assert recovered_kept_at(records, on_disks.pop(kept.id))
    assert [each.settings.lacks_blocks for each in on_disks.values()] == [True, True]


@since(5)
def test_a_split_brain(version: str) -> None:
    cluster = sample(version, "faults")["split_brain"]
    records = load(unpacked(cluster["records"]))
    volume = records.volume("v")
    assert has_split_brain(records, volume)
    others = [e for disk in disks(cluster) for e in disk.extents if e.volume != volume.id]
    assert [each.settings.split_from for each in others] == [volume.id, volume.id]
    assert (
        {disk.history for disk in disks(cluster)} == {records.the_cluster().history.number} != {0}
    )


@since(6)
def test_a_running_salvage(version: str) -> None:
    records = load(unpacked(sample(version, "faults")["salvage"]["records"]))
    volume = records.volume("v")
    (kept,) = kept_extents(records, volume.id)
    assert volume.salvage.order.sources == (kept.id,)
    assert records.jobs[volume.salvage.order.job].kind == "salvage"
    assert volume.holders


@since(6)
def test_a_reverted_disk(version: str) -> None:
    cluster = sample(version, "faults")["reverted_disk"]
    records = load(unpacked(cluster["records"]))
    (leg,) = records.volume("v").segments[0].legs
    for slots in cluster["slots"].values():
        found = choose(tuple(map(unpack, slots)))
        disk = records.disks[found.description.disk]
        was_reverted = disk == records.disk_of(leg.extent)
        assert found.description.outdated == (leg.extent,) * was_reverted
        assert ages.reversions(found.generation) == ages.reversions(disk.generation) == was_reverted
        assert not ages.is_older(found.generation, disk.generation, has_lost_slot=False)


@since(6)
@pytest.mark.parametrize("fault", ["reverted_disk", "reverted_database"])
def test_stamps_show_whether_the_database_is_older(version: str, fault: str) -> None:
    cluster, is_older = sample(version, "faults")[fault], fault == "reverted_database"
    records = load(unpacked(cluster["records"]))
    for disk in disks(cluster):
        assert disk.stamp.is_authentic(records.the_cluster().sealing_key)
        assert proves_rollback(records, records.disks[disk.disk].node, disk.stamp) == is_older
    with pytest.raises(VastskyError, match="older") if is_older else nullcontext():
        check_age(records)


def records_after(version: str, fault: str) -> ClusterState:
    return load(unpacked(sample(version, "faults")[fault]["records"]))


@since(7)
def test_the_history_of_failed_moves(version: str) -> None:
    attachment = records_after(version, "failed_moves").volume("v").attachment
    assert (attachment.history.silence.head, attachment.head) == ("n3", "n1")
    assert "n2" in {each.head for each in attachment.history.attempts if each.error}


@since(7)
def test_a_failed_change_of_managers(version: str) -> None:
    cluster = records_after(version, "failed_managers").the_cluster()
    assert (cluster.managers_failures, cluster.suspect_managers) == (1, ("n3",))
    assert cluster.managers_failed_s


@since(7)
def test_a_failed_backup_shares_its_cause_with_its_event(version: str) -> None:
    records = records_after(version, "failed_backup")
    (plan,) = records.volume("v").backups
    (event,) = (each for each in records.events.values() if each.kind == "backup-failed")
    assert plan.cause == event.cause != ""


@since(7)
def test_a_partial_scrub(version: str) -> None:
    volume = records_after(version, "partial_scrub").volume("v")
    assert volume.scrubbed.skipped
    assert volume.scrub_covered_s == volume.created_s < volume.scrubbed.ended_s


@since(8)
def test_a_pair_with_its_fence_devices_and_files(version: str, tmp_path: Path) -> None:
    cluster = sample(version, "faults")["pair"]
    records = records_after(version, "pair")
    assert records.the_pair().is_fenced
    assert records.the_pair().tested_steps("n1")[0][0].options["plug"] == "n1"
    assert records.the_cluster().standby_manager == "n2"
    assert [each["standby_manager"] for each in cluster["identities"]] == ["n2", "n2"]
    unpack_directory(cluster["files"], tmp_path)
    with closing(open_files(tmp_path)) as files:
        assert (files.lead().may_fence, files.lead().is_replicated) == (True, True)
        assert files.copy_state().is_synchronous
        assert files.copy_state().history == records.the_cluster().history.number != 0
        copied = {(kind, key) for kind, key, _ in files.copy_rows()}
    assert copied >= {("volumes", each) for each in records.volumes} != set()
