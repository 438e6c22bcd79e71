"""Current code reads what earlier releases stored and keeps their interfaces: tests/samples."""

import io
import json
import re
import xml.etree.ElementTree as ET
from collections.abc import Iterator
from contextlib import closing
from functools import cache
from pathlib import Path
from typing import Any
from unittest.mock import patch

import msgspec
import pytest

from tests.fakes.etcd import one_member
from tests.model.join_fixtures import TEXT as JOIN_FILE
from tests.model.metadata_fixtures import parity_slot
from tests.peers.level_fixtures import name_in
from tests.samples import SAMPLES, lost, previous, require_history, sample, since, stored_in, whole
from tools.releases.history import RELEASES, run_python
from tools.releases.samples import cluster, devices, interfaces, level_4, level_7, level_8, streams
from tools.releases.samples.protocol import kinds
from tools.releases.samples.state import cluster_backup, dump_etcd, write_directory
from tools.releases.samples.text import unpack, unpack_directory
from vastskyd.config.settings import Config
from vastskyd.kernel import direct_io
from vastskyd.kernel.clock import SystemClock
from vastskyd.kernel.devicemapper import mirrors
from vastskyd.manager.commands.dispatch import _digest
from vastskyd.manager.features.shares import commands as share_commands
from vastskyd.manager.state.access import unseal
from vastskyd.manager.state.cluster_state import ClusterState, Transaction, load
from vastskyd.manager.state.groups.members import members_of
from vastskyd.model.api.requests import AttachVolume, CreateVolume
from vastskyd.model.cluster.maintenance import MAINTENANCE_MAX_S
from vastskyd.model.cluster.manager_records import MinimumLevel
from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.cluster.records import Role
from vastskyd.model.ids import DiskId, NodeId
from vastskyd.model.join_file import account_of, secret_of
from vastskyd.model.ondisk.disk_metadata_codec import decode, encode
from vastskyd.model.ondisk.disk_metadata_slots import Current, choose
from vastskyd.model.protocol.levels import LEVEL
from vastskyd.model.protocol.peer_requests import ANSWERS, BY_METHOD, ApplyDesiredState
from vastskyd.model.protocol.previous_release import CAPABILITY_NAMES, RELEASE, has_other_digest
from vastskyd.model.state.desired_state import DiskSpec, NodeDesiredState, StorageDesiredState
from vastskyd.model.state.reported_state import NodeReportedState
from vastskyd.node import backup, bootstrap
from vastskyd.peers.ca import NodeKey, check_issued, parse_certificate
from vastskyd.peers.framing import FrameDecoder
from vastskyd.peers.join_token import parse_token
from vastskyd.peers.messages import encode_request
from vastskyd.store import identity_file
from vastskyd.store.database_file import RESTORED
from vastskyd.store.etcd.gateway import encoded
from vastskyd.store.etcd.records import EtcdRecords
from vastskyd.store.sqlite import SqliteStore
from vastskyd.stream.format import StreamReader, StreamWriter

SHIPPED = ET.parse(Path(__file__).parents[1] / "packaging/org.vastsky.Vastsky1.xml").getroot()
# The kinds of records that release 0.2.0 lacks, with the level that introduced each.
ADDED_KINDS = {"authority": 1, "backup_targets": 2, "backup_tasks": 2, "minimum_level": 9}
# The names of modules and records in release 0.2.0, by those in 0.3.0.
FORMER_IMPORTS = {
    "model.disk_metadata_codec": "ondisk.codec",
    "model.requests": "core.api",
    "model.host_inventory": "core.witness",
    "model.record": "core.model",
    "manager.commands.dispatch": "roles.acts",
    "peers.messages": "wire.messages",
}
# What programs can do without. Recording a release empties this.
WITHDRAWN = {
    "enumerations.ProblemKind: takeover-unsupported",  # it needs a host before 0.10.0
    "enumerations.ProblemKind: writes-withheld",
}

all_releases = pytest.mark.parametrize("version", RELEASES)
since_0_3 = since(1)


@pytest.fixture
def state(version: str, tmp_path: Path) -> Path:
    directory = tmp_path / "state"
    directory.mkdir()
    unpack_directory(sample(version, "state"), directory)
    return directory


def database(path: Path) -> dict[str, dict[str, bytes]]:
    with closing(SqliteStore(path)) as store:
        return store.load()


# --- stored formats ---------------------------------------------------------------------------


@all_releases
def test_the_managers_database(version: str, state: Path) -> None:
    raw = database(state / "manager.db")
    records = load(raw)
    tables = {name: getattr(records, name) for name in ClusterState.__dataclass_fields__}
    later = {kind for kind, level in ADDED_KINDS.items() if level > RELEASES[version].level}
    later.add("pair")  # the sample cluster has three managers; faults.json has a pair
    assert set(raw) == set(tables) - later, "the sample has a record of every kind"
    for kind, entries in raw.items():
        by_key = {str(key): record for key, record in tables[kind].items()}
        assert set(by_key) == set(entries)
        for key, content in entries.items():
            now = whole(by_key[key])
            assert list(lost(msgspec.msgpack.decode(content), now)) == [], f"{kind} {key}"


@since_0_3
def test_features_survive_in_records_and_disk_metadata(state: Path) -> None:
    records = load(database(state / "manager.db"))
    pool = records.volume("data").pool
    assert {"monday", "tuesday"} <= {each.name for each in pool.snapshots}
    assert [each.clone for each in pool.clones] == [records.volume("clone").id]
    assert records.volume("data").schedule.keep == 7
    assert records.volume("thin").segments[0].map_bytes
    assert records.volume("mirrored").layout == "mirror"
    assert records.volume("served").serving.initiators == ("iqn.2026-01.org.example:client",)
    assert records.node("n4").maintenance is not None
    assert records.the_cluster().managers == ("n1", "n2", "n3")
    slots = [path.read_bytes() for path in (state / "disks").iterdir()]
    extents = [extent for slot in slots if any(slot) for extent in decode(slot)[0].extents]
    assert {extent.layout for extent in extents} >= {"raid1", "mirror", "linear"}
    assert {extent.volume_name for extent in extents if extent.pool} >= {"data", "thin"}
    assert any(extent.pool.clones and extent.pool.snapshots for extent in extents if extent.pool)


@since(2)
def test_level_2_features_survive_in_records_and_disk_metadata(state: Path) -> None:
    records = load(database(state / "manager.db"))
    volume = records.volume
    assert volume("raid5").journals
    assert volume("encrypted").key_id == records.the_cluster().key_id != ""
    assert volume("encrypted").backups[0].schedule.keep.daily == 7
    assert volume("restored").restoring
    assert {use.node for use in volume("shared").uses} == {"n2", "n3"}
    assert volume("mounted").serving.units == ("db.service",)
    assert [user.name for user in volume("docs").serving.share.users] == ["alice"]
    assert [each.id for each in volume("media-index").store.sets] == [1, 2]
    slots = [path.read_bytes() for path in (state / "disks").iterdir()]
    extents = [extent for slot in slots if any(slot) for extent in decode(slot)[0].extents]
    assert {e.parity.parity_legs for e in extents if e.parity} == {1, 2}
    assert {e.volume_name for e in extents if is_journal(e.segment)} == {"raid5", "raid6"}
    assert "encrypted" in {e.volume_name for e in extents if e.key_id}
    assert any(e.pool.unzeroed for e in extents if e.pool)
    key = records.the_cluster().sealing_key
    settings = [e.settings or unseal(key, e.volume, e.set_revision, e.sealed) for e in extents]
    assert any(each.store for each in settings if each)


@since(3)
def test_level_3_features_survive_in_records_and_disk_metadata(state: Path) -> None:
    records = load(database(state / "manager.db"))
    assert records.the_cluster().copies == 3
    assert records.node("n5").rack == "b"
    assert records.volume("standby").origin.every_s == 900
    assert records.volume("original").backups[0].schedule.full_every_s == 7 * 86400
    assert records.volume("compacted").pool is None
    assert any(key.append_only for key in records.volume("media-index").store.keys)
    (deferred,) = (each for each in records.volumes.values() if each.deleting)
    assert [each.name for each in deferred.pool.snapshots] == ["kept"]
    slots = [path.read_bytes() for path in (state / "disks").iterdir()]
    extents = [extent for slot in slots if any(slot) for extent in decode(slot)[0].extents]
    assert any(e.settings.origin for e in extents if e.settings)
    assert any(e.settings.deleting for e in extents if e.settings)


@since(4)
def test_level_4_features_survive_in_records_and_disk_metadata(state: Path) -> None:
    records = load(database(state / "manager.db"))
    assert records.the_cluster().auto_managers
    assert records.the_cluster().policies == (level_4.POLICY,)
    protected, replaced = records.volume("protected"), records.volume("replaced")
    assert protected.protected
    assert (protected.standby, len(protected.applied)) == (("n1", "any"), 4)
    assert [each.name for each in replaced.pool.snapshots] == ["together"]
    slots = [path.read_bytes() for path in (state / "disks").iterdir()]
    extents = [extent for slot in slots if any(slot) for extent in decode(slot)[0].extents]
    settings = [(e.volume, e.settings) for e in extents if e.settings]
    assert {volume for volume, each in settings if each.protected} == {protected.id}
    assert (replaced.id, replaced.identity) in {(v, s.identity) for v, s in settings if s.identity}


@since(5)
def test_level_5_features_survive_in_records_and_disk_metadata(state: Path) -> None:
    records = load(database(state / "manager.db"))
    shares = {name: records.volume(name).serving.share for name in ("member", "macs", "public")}
    member, macs, public = shares.values()
    assert account_of(member.domain.secret).domain == "ad.test"
    assert member.domain.previous == secret_of(JOIN_FILE) != member.domain.secret
    assert (macs.streams, macs.time_machine, macs.users[0].read_only) == (True, True, True)
    assert [(each.all_squash, each.insecure) for each in public.nfs] == [(True, True)]
    slots = [path.read_bytes() for path in (state / "disks").iterdir()]
    extents = [extent for slot in slots if any(slot) for extent in decode(slot)[0].extents]
    key = records.the_cluster().sealing_key
    settings = [e.settings or unseal(key, e.volume, e.set_revision, e.sealed) for e in extents]
    assert {e.serving.share for e in settings if e and e.serving} >= set(shares.values())


@since(7)
def test_level_7_features_survive_in_records_and_disk_metadata(state: Path) -> None:
    records = load(database(state / "manager.db"))
    volume = records.volume("compose")
    assert volume.serving.host_network
    assert volume.attachment.history.working_settings
    assert records.node("n4").maintenance.for_s < MAINTENANCE_MAX_S
    copied = (task.work.volume for task in records.backup_tasks.values() if task.work.volume)
    assert level_7.LABELS in {each.labels for each in copied}
    slots = [path.read_bytes() for path in (state / "disks").iterdir()]
    extents = [extent for slot in slots if any(slot) for extent in decode(slot)[0].extents]
    key = records.the_cluster().sealing_key
    settings = [e.settings or unseal(key, e.volume, e.set_revision, e.sealed) for e in extents]
    assert any(each.serving.host_network for each in settings if each and each.serving)


@since(8)
def test_level_8_features_survive_in_records_and_disk_metadata(state: Path) -> None:
    records = load(database(state / "manager.db"))
    main, follower = records.volume("ledger"), records.volume("ledger-log")
    assert main.id != main.identity == follower.follows
    assert members_of(records, follower) == [main, follower]
    serving = follower.serving
    assert (serving.path, serving.mount_options) == (level_8.MOUNT_POINT, ("noatime",))
    slots = [path.read_bytes() for path in (state / "disks").iterdir()]
    extents = [extent for slot in slots if any(slot) for extent in decode(slot)[0].extents]
    key = records.the_cluster().sealing_key
    own = (each for each in extents if each.volume == follower.id)
    settings = [e.settings or unseal(key, e.volume, e.set_revision, e.sealed) for e in own]
    assert {each.follows for each in settings if each} == {main.identity}
    assert serving.path in {each.serving.path for each in settings if each and each.serving}


@all_releases
def test_disks(version: str, state: Path) -> None:
    extents = 0
    serials = sorted({path.stem for path in (state / "disks").iterdir()})
    assert len(serials) == (4 if RELEASES[version].level < 2 else 6)
    for serial in serials:
        slots = tuple((state / "disks" / f"{serial}.{n}").read_bytes() for n in range(2))
        found = choose(slots)
        assert isinstance(found, Current), (serial, found)
        assert found.other_damaged == ""
        extents += len(found.description.extents)
        for slot in slots:
            assert list(lost(stored_in(slot), whole(decode(slot)[0]))) == []
    assert extents


@all_releases
def test_node_json(state: Path) -> None:
    read = identity_file.load(state)
    assert read is not None
    old = json.loads((state / "node.json").read_text())
    assert list(lost(old, whole(read))) == []


@all_releases
def test_certificates(state: Path) -> None:
    """The CA signs for one more host, and the host's own key and certificate are good."""
    issuer = bootstrap.issuer(Config(state_dir=str(state)), SystemClock())
    ca = parse_certificate(issuer.ca_pem())
    issued = issuer.issue(NodeKey.create().csr_pem(), NodeId("n9"), ("10.0.0.9",))
    check_issued(parse_certificate(issued), ca)
    own = parse_certificate((state / "tls" / "server-cert.pem").read_text())
    check_issued(own, ca)
    assert own.public_key() == NodeKey.load(state / "tls").key.public_key()


@all_releases
def test_a_join_token(state: Path) -> None:
    token = parse_token((state / "join-token").read_text())
    assert (token.manager, token.port, token.roles) == ("n1", 8884, (Role.STORAGE,))


@previous
def test_peer_messages(version: str) -> None:
    for method, pair in sample(version, "messages").items():
        request = BY_METHOD[method]
        for kind, content in zip((request, ANSWERS[request]), map(unpack, pair), strict=True):
            now = whole(msgspec.msgpack.decode(content, type=kind))
            assert list(lost(msgspec.msgpack.decode(content), now)) == [], method


@since_0_3
def test_pool_and_mirror_layouts_and_device_names(version: str) -> None:
    released = sample(version, "devices")
    desired = unpack(released.pop("desired"))
    assert list(lost(released, devices.describe(desired))) == []


@since_0_3
def test_mirror_mark(version: str) -> None:
    mark = sample(version, "devices")["mirror_mark"]
    leg = bytes(mark["offset"]) + bytes.fromhex(mark["hex"]) + bytes(4096)
    with patch.object(direct_io, "read", lambda _, offset, length: leg[offset:][:length]):
        assert mirrors._read_mark("leg") == mirrors.Mark(7, logged=True)


@since_0_3
def test_volume_streams(version: str) -> None:
    released = {name: unpack(text) for name, text in sample(version, "streams").items()}
    volume = bytearray(len(streams.MONDAY))
    for name, header, expected in (
        ("full", streams.FULL, streams.MONDAY),
        ("incremental", streams.INCREMENTAL, streams.TUESDAY),
    ):
        reader = StreamReader(io.BytesIO(released[name]))
        for part in reader.parts():
            volume[part.offset_bytes : part.end_bytes] = part.content or bytes(part.length_bytes)
        assert (reader.copy, volume) == (header, expected)
    assert streams.export() == released, "the release must be able to import current streams"


@since_0_3
def test_cluster_backup(version: str, state: Path, tmp_path: Path) -> None:
    parsed = backup.parse(io.BytesIO(unpack(sample(version, "backup"))))
    assert parsed.identity == identity_file.load(state)
    assert parsed.view("").volumes == len(database(state / "manager.db")["volumes"])
    restored = tmp_path / "restored"
    restored.mkdir()
    backup.restore(parsed, restored)
    for path in state.glob("*/*.pem"):
        old, new = path.read_text(), (restored / path.relative_to(state)).read_text()
        if path.name in ("server-cert.pem", "client-cert.pem"):  # it is issued again
            before, after = map(parse_certificate, (old, new))
            assert (after.subject, after.issuer) == (before.subject, before.issuer)
            assert after.public_key().public_numbers() == before.public_key().public_numbers()
        else:
            assert new == old
    assert database(restored / RESTORED) == database(state / "manager.db")


@since_0_3
async def test_etcd(version: str, state: Path, tmp_path: Path) -> None:
    released = sample(version, "etcd")
    puts = [{"request_put": {"key": encoded(key), "value": released[key]}} for key in released]
    with one_member(tmp_path) as gateway:
        gateway.call("kv/txn", {"success": puts}, 60)
        with closing(EtcdRecords(NodeId("n2"), gateway, tmp_path / "absent.db")) as records:
            store = await records.open()
            with closing(SqliteStore(state / "manager.db")) as local:
                assert sorted(store.rows()) == sorted(local.rows())
            assert await records.claim() == "n1"
        # Managers of both releases must fence each other with the same key.
        assert dump_etcd(gateway).keys() == released.keys()


# --- interfaces -------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def offered() -> dict[str, Any]:
    return interfaces.offered()


def withdrawn(old: Any, new: Any, where: str) -> Iterator[str]:
    """Yields what an interface has lost. Additions are allowed, and order does not matter."""
    if isinstance(old, dict) and new is not None:
        for key, value in old.items():
            yield from withdrawn(value, new.get(key), f"{where}.{key}")
    elif isinstance(old, list) and new is not None:
        yield from (f"{where}: {each}" for each in old if each not in new)
    elif not _words(str(old)) <= _words(str(new)):
        yield f"{where}: {old!r} is now {new!r}"


@pytest.mark.parametrize("name", sample(RELEASE, "offered"))
def test_interface(name: str, offered: dict[str, Any]) -> None:
    released = sample(RELEASE, "offered")[name]
    assert released
    assert set(withdrawn(released, offered[name], name)) <= WITHDRAWN


def _words(kind: str) -> set[str]:
    """A type; or the words of an enumeration, to which later releases may add."""
    return set(re.findall("`([^`]+)`", kind)) if kind.startswith("one of") else {kind}


@pytest.mark.parametrize(
    "interface",
    list(ET.parse(SAMPLES / RELEASE / "dbus.xml").getroot()),
    ids=lambda each: each.get("name"),
)
def test_dbus(interface: ET.Element) -> None:
    now = SHIPPED.find(f"interface[@name='{interface.get('name')}']")
    assert now is not None
    for member in interface:
        same = now.find(f"{member.tag}[@name='{member.get('name')}']")
        assert same is not None, member.attrib
        assert same.attrib == member.attrib
        assert _arguments(same) == _arguments(member), member.attrib


def _arguments(member: ET.Element) -> list[tuple[str | None, str | None]]:
    return [(each.get("type"), each.get("direction")) for each in member.findall("arg")]


# --- the code of earlier releases -------------------------------------------------------------


def released_program(version: str, program: str, content: bytes) -> Any:
    """Runs a program with the modules of a release, and returns the JSON that it prints."""
    require_history(version)
    if RELEASES[version].level < 2:
        program = re.sub(r"\bmodel\.(api|ondisk|protocol|state)\.", "model.", program)
    if version == "0.2.0":
        for current, former in FORMER_IMPORTS.items():
            program = program.replace(current, former)
    return json.loads(run_python(version, "-c", program, stdin=content))


@pytest.mark.parametrize("version", ["0.2.0", "0.3.0"])
def test_the_release_leaves_a_disk_with_parity_alone(version: str) -> None:
    program = """if True:
        import json, sys
        from vastskyd.model.ondisk.disk_metadata_codec import decode
        try:
            decode(sys.stdin.buffer.read())
        except Exception as error:
            print(json.dumps(type(error).__name__))"""
    assert "Newer" in released_program(version, program, parity_slot())


@previous
def test_the_release_reads_todays_disks(version: str, state: Path) -> None:
    disks = [decode(path.read_bytes()) for path in sorted((state / "disks").iterdir())]
    description, generation = max(disks, key=lambda each: len(each[0].extents))
    program = """if True:
        import json, sys, msgspec
        from vastskyd.model.ondisk.disk_metadata_codec import decode
        print(json.dumps(msgspec.to_builtins(decode(sys.stdin.buffer.read()))))"""
    read = released_program(version, program, encode(description, generation + 1))
    assert list(lost(read, [whole(description), generation + 1])) == []


@previous
def test_its_digests_of_requests_are_recognized(version: str) -> None:
    """A retry must not conflict with the idempotency key that its leader has stored."""
    program = """if True:
        import json
        from vastskyd.model.api.requests import AttachVolume, CreateVolume
        from vastskyd.manager.commands.dispatch import _digest
        asked = CreateVolume(name="v", size_bytes=8), AttachVolume(volume="v", head="n1")
        print(json.dumps([_digest(request) for request in asked]))"""
    asked = CreateVolume(name="v", size_bytes=8), AttachVolume(volume="v", head=NodeId("n1"))
    assert all(map(has_other_digest, released_program(version, program, b"")))
    assert not any(has_other_digest(_digest(request)) for request in asked)


@previous
def test_release_reads_a_stream_with_a_sector_size(version: str) -> None:
    program = """if True:
        import json, sys
        from vastskyd.stream.format import StreamReader
        reader = StreamReader(sys.stdin.buffer)
        print(json.dumps([reader.copy.snapshot, len(list(reader.parts()))]))"""
    stream = io.BytesIO()
    writer = StreamWriter(stream.write, msgspec.structs.replace(streams.FULL, sector_bytes=4096))
    writer.add(0, b"x" * 4096)
    writer.end()
    assert b'"sector_bytes":4096' in stream.getvalue()
    assert released_program(version, program, stream.getvalue()) == ["monday", 1]


@all_releases
def test_defaults_never_change(version: str) -> None:
    """Members that have their defaults are not sent: all releases must mean the same by that."""
    program = """if True:
        import json, msgspec
        import vastskyd.model.protocol.host_inventory, vastskyd.peers.messages
        import vastskyd.manager.commands.dispatch, vastskyd.model.ondisk.disk_metadata_codec
        from vastskyd.model.record import Record
        def of(kind):
            yield kind.__name__, {
                field.encode_name: msgspec.to_builtins(field.default)
                for field in msgspec.structs.fields(kind)
                if field.default is not msgspec.NODEFAULT
            }
            for each in kind.__subclasses__():
                yield from of(each)
        print(json.dumps(dict(of(Record))))"""
    old = released_program(version, program, b"")
    for kind in kinds():
        defaults = old.get(name_in(version, kind), {})
        for field in msgspec.structs.fields(kind):
            if field.encode_name in defaults:
                before = defaults[field.encode_name]
                assert list(lost(before, whole(field.default))) == [], f"{kind} {field.name}"


@previous
def test_the_release_reads_todays_desired_state(version: str) -> None:
    """Some members have other names in today's code than on the wire."""
    disk = DiskSpec(id=DiskId("d"), path="/dev/sdb", serial="s", enrol=True, automatic=True)
    desired = NodeDesiredState(revision=7, storage=StorageDesiredState(disks=(disk,)))
    request = ApplyDesiredState(desired=desired)
    sent = msgspec.msgpack.encode(request)
    program = """if True:
        import json, sys, msgspec
        from vastskyd.model.protocol.peer_requests import ApplyDesiredState
        read = msgspec.msgpack.decode(sys.stdin.buffer.read(), type=ApplyDesiredState)
        print(json.dumps(msgspec.to_builtins(read)["document"]))"""
    read = released_program(version, program, sent)
    (seen,) = read["storage"]["disks"]
    assert [read["revision"], seen["path"]] == [7, "/dev/sdb"]
    assert [seen["enrol"], seen["unasked"], seen.get("wipe", False)] == [True, True, False]


@cache
def capture(level: int) -> cluster.Capture:
    # With its default path, a new share would be a feature of this release.
    with patch.object(share_commands, "with_first_path", lambda _c, _v, share, _t: share):
        return cluster.capture(level)


@pytest.fixture
def captured(version: str) -> cluster.Capture:
    """The sample cluster, run by current code. It uses no feature newer than the release."""
    return capture(RELEASES[version].level)


@previous
def test_a_manager_of_the_release_reads_todays_records(
    version: str, captured: cluster.Capture, tmp_path: Path
) -> None:
    """With several managers, an old one may take over from a new one during an upgrade."""
    state = tmp_path / "state"
    write_directory(captured, state)
    program = f"""if True:
        import io, json, pathlib, sys, msgspec
        from vastskyd.manager.state.cluster_state import load
        from vastskyd.node import backup
        from vastskyd.store.sqlite import SqliteStore
        raw = SqliteStore(pathlib.Path({str(state)!r}, "manager.db")).load()
        both = load(raw), backup.parse(io.BytesIO(sys.stdin.buffer.read())).state()
        tables = [{{kind: dict(getattr(each, kind)) for kind in raw}} for each in both]
        print(json.dumps(msgspec.to_builtins(tables)))"""
    written = {
        kind: {key: msgspec.msgpack.decode(content) for key, content in entries.items()}
        for kind, entries in database(state / "manager.db").items()
    }
    dropped = lost([written, written], released_program(version, program, cluster_backup(state)))
    # The next leader of this release stores a node's level again when the node connects.
    # Without the time of a restored backup, an adoption is as unchecked as in that release.
    # Without the times of the boots, a resync chooses its source as in that release.
    harmless = r"\.(nodes\.\w+\.(level|boot_id|booted_s)|volumes\.\w+\.restored_s)$"
    # Without the commands of a backup, its restore prints none, as in that release.
    harmless += r"|\.(jobs\.\w+|backup_tasks\.\w+(\.run)?\.work\.volume)\.commands$"
    # Without the times and causes of moves, none are shown, as in that release.
    harmless += r"|\.(maintenance\.began_s|attachment\.history\.last_move)$"
    assert [each for each in dropped if not re.search(harmless, each)] == []


@previous
def test_the_release_refuses_a_database_that_needs_this_one(version: str) -> None:
    program = """if True:
        import json, sys
        from vastskyd.manager.state.cluster_state import DamagedError, load
        try:
            load({sys.stdin.read(): {}})
        except DamagedError as error:
            print(json.dumps(error.message))"""
    (records := Transaction(ClusterState())).put(MinimumLevel(level=LEVEL))
    ((kind, _, _),) = records.puts()
    assert "unknown kind" in released_program(version, program, kind.encode())


@previous
def test_the_release_reads_todays_messages(version: str, captured: cluster.Capture) -> None:
    messages, sent, frames = {}, {}, FrameDecoder(1 << 24)
    for method, (asked, answered) in captured.messages.items():
        request = msgspec.msgpack.decode(asked, type=BY_METHOD[method])
        answer = msgspec.msgpack.decode(answered, type=ANSWERS[type(request)])
        messages[method] = whole((request, answer))
        frames.feed(encode_request(1, request, frames.limit_bytes))
        sent[method] = msgspec.msgpack.decode(frames.next())[-1][0], answer
    program = """if True:
        import json, sys, msgspec
        from vastskyd.model.protocol.peer_requests import ANSWERS, BY_METHOD
        sent = msgspec.msgpack.decode(sys.stdin.buffer.read(), type=dict[str, msgspec.Raw])
        for method, pair in sent.items():
            kind = BY_METHOD[method]
            sent[method] = msgspec.msgpack.decode(pair, type=tuple[kind, ANSWERS[kind]])
        print(json.dumps(msgspec.to_builtins(sent)))"""
    read = released_program(version, program, msgspec.msgpack.encode(sent))
    assert {"create_volume", "clone_volume"} < read.keys()
    assert list(lost(read, messages)) == []


@previous
def test_a_manager_of_the_release_finds_its_capabilities_in_todays_report(version: str) -> None:
    program = """if True:
        import json, sys, msgspec
        from vastskyd.model.state.capabilities import NodeReportedState, missing_from
        report = msgspec.json.decode(sys.stdin.buffer.read(), type=NodeReportedState)
        print(json.dumps([each.name for each in missing_from(report)]))"""
    report = NodeReportedState(
        boot_id="b", life="l", sequence=1, revision=1, capabilities=CAPABILITY_NAMES
    )
    assert released_program(version, program, msgspec.json.encode(report)) == []
