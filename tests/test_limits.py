"""docs/reference/limits.md agrees with the constants in the code."""

import re
from pathlib import Path

import msgspec
import pytest

from vastskyd.config.settings import SEGMENT_MAX_MOST_BYTES, Config
from vastskyd.head.planning import leg_wait
from vastskyd.manager.commands.serving import INITIATORS_MAX
from vastskyd.manager.features.backups.commands import TARGETS_MAX
from vastskyd.manager.features.objects import creation as store_creation
from vastskyd.manager.features.policies import POLICIES_MAX
from vastskyd.manager.leadership.pair.fence_decision import MANAGER_TURNS, STANDBY_TURNS
from vastskyd.manager.leadership.pair.fence_devices import QUERY_MAX_S
from vastskyd.manager.restart_monitor import RESTART_S
from vastskyd.manager.state.cluster_state import EVENTS_MAX, JOBS_MAX
from vastskyd.manager.state.groups.combinations import FOLLOWERS_MAX
from vastskyd.manager.state.pools import VERSIONS_MAX
from vastskyd.manager.state.space import new_segments
from vastskyd.manager.state.space.capacity import GUEST_DISK_MIN_BYTES, VOLUME_MIN_BYTES
from vastskyd.manager.state.space.placement import POOL_SEGMENTS_MAX, SEGMENTS_MAX
from vastskyd.model.cluster import network, pairs, uses
from vastskyd.model.cluster.labels import LABELS_MAX
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.maintenance import SHUTDOWN_S
from vastskyd.model.cluster.network import ADDRESSES_MAX
from vastskyd.model.cluster.objects.checks import KEYS_MAX
from vastskyd.model.cluster.objects.services import SETS_MAX
from vastskyd.model.cluster.objects.stores import LOCATIONS_MAX
from vastskyd.model.cluster.parity import journal_copies, journal_length
from vastskyd.model.cluster.pools import CLONES_MAX, GROUP_MAX, SNAPSHOTS_MAX
from vastskyd.model.cluster.records import COPIES_MAX, Layout, LegState
from vastskyd.model.cluster.serving import ADDRESSES_MAX as FLOATING_ADDRESSES_MAX
from vastskyd.model.cluster.serving import UNITS_MAX
from vastskyd.model.cluster.shares import NETWORKS_MAX, USERS_MAX
from vastskyd.model.cluster.volume_settings import VolumeSettings
from vastskyd.model.ids import DiskId, ExtentId, NodeId, VolumeId
from vastskyd.model.ondisk.disk_metadata import AREA_START_BYTES, EXTENTS_MAX
from vastskyd.model.protocol.certificates import DAY_S, NODE_LIFE_S
from vastskyd.model.protocol.pair_requests import (
    CONFIRM_S,
    HOLD_S,
    PATIENCE_S,
    POWER_OFF_S,
    SILENT_S,
)
from vastskyd.model.record import Record
from vastskyd.model.segment_layout import extent_length
from vastskyd.model.state.desired_state import (
    Endpoint,
    ExtentPresence,
    ExtentSpec,
    LegLocation,
    LegSpec,
    RecoveryMetadata,
    SegmentSpec,
)
from vastskyd.model.times import format_duration
from vastskyd.model.units import GIB, format_size
from vastskyd.peers.limits import WireLimits
from vastskyd.storage import enrolled_disks
from vastskyd.transports.nbd import qmp_commands

PAGE = (Path(__file__).resolve().parents[1] / "docs/reference/limits.md").read_text()
TIMES = Config().timeouts
SEGMENT_MAX_BYTES = Config().placement.segment_max_bytes

EXPECTED = {
    "minimum volume size": format_size(VOLUME_MIN_BYTES),
    "minimum guest disk size": format_size(GUEST_DISK_MIN_BYTES),
    "volumes with snapshots at one instant": str(GROUP_MAX),
    "followers per main volume": str(FOLLOWERS_MAX),
    "labels per volume": str(LABELS_MAX),
    "maximum volume size": format_size(SEGMENTS_MAX * SEGMENT_MAX_BYTES),
    "replicas per volume": str(COPIES_MAX),
    "maximum thin volume size": format_size(
        new_segments._THIN_FACTOR * SEGMENTS_MAX * SEGMENT_MAX_BYTES
    ),
    "minimum disk size": format_size(enrolled_disks._DISK_MIN_BYTES),
    "overhead per leg": format_size(extent_length(GIB, with_array=True) - GIB),
    "journal of a segment with parity": format_size(journal_length(SEGMENT_MAX_BYTES)),
    **{
        f"legs with `{layout}`": f"{traits.legs[0]} to {traits.legs[-1]}"
        for layout, traits in LAYOUTS.items()
        if traits.legs
    },
    "a disconnected leg with parity is given up": format_duration(
        min(leg_wait._PARITY_FACTOR * TIMES.leg_timeout_s, leg_wait._PARITY_MAX_S)
    ),
    "overhead per disk": format_size(AREA_START_BYTES),
    "extents per disk": str(EXTENTS_MAX),
    "legs per head and storage host": f"{qmp_commands._CONNECTIONS_MAX:,}",
    "nodes": f"{WireLimits().sessions:,}",
    "managers": "1, 3 or 5",
    "fence devices per host": str(pairs.DEVICES_MAX),
    "the manager waits for a silent standby manager": format_duration(PATIENCE_S),
    "a standby manager fences a silent manager": format_duration(STANDBY_TURNS[0][0]),
    "a host of a pair can be fenced as silent": f"{SILENT_S:g} s",
    "the manager fences a hung standby manager": format_duration(MANAGER_TURNS[1][0]),
    "a standby manager fences a hung manager": format_duration(STANDBY_TURNS[1][0]),
    "a fence device must answer a query": format_duration(QUERY_MAX_S),
    "a fence device must cut the power": format_duration(POWER_OFF_S),
    "a fence device must confirm the power-off": format_duration(CONFIRM_S),
    "snapshots per volume": str(SNAPSHOTS_MAX),
    "clones in progress per volume": str(CLONES_MAX),
    "data networks": str(ADDRESSES_MAX),
    "SMB users per share": str(USERS_MAX),
    "Previous Versions of an SMB share": str(VERSIONS_MAX),
    "NFS networks per share": str(NETWORKS_MAX),
    "object stores": str(store_creation.STORES_MAX),
    "sets per object store": str(SETS_MAX),
    "access keys per object store": str(KEYS_MAX),
    "locations per object store": str(LOCATIONS_MAX),
    "iSCSI initiators per export": str(INITIATORS_MAX),
    "LUNs per iSCSI export": str(1 + FOLLOWERS_MAX),
    "floating addresses per served volume": str(FLOATING_ADDRESSES_MAX),
    "systemd units per served volume": str(UNITS_MAX),
    "policies": str(POLICIES_MAX),
    "backup targets": str(TARGETS_MAX),
    "heads per volume": "1",
    "hosts that use a shared volume": str(uses.USERS_MAX),
    "remote uses per head": f"{len(network.USE_PORTS):,}",
    "finished jobs retained": str(JOBS_MAX),
    "events retained": f"{EVENTS_MAX:,}",
    "a disconnected leg is given up": format_duration(TIMES.leg_timeout_s),
    "a silent host is unreachable": format_duration(TIMES.dead_after_s),
    "its replicas are rebuilt": format_duration(TIMES.rebuild_delay_s),
    "maintenance after a shutdown": format_duration(SHUTDOWN_S),
    "its other volumes fail over": (
        f"{format_duration(TIMES.failover_delay_s)} after it is unreachable"
    ),
    "its volumes fail over if only vastskyd has exited": format_duration(RESTART_S),
    "host certificate lifetime": f"{NODE_LIFE_S / DAY_S // 365:.0f} years",
}
ABOUT = {
    "its services fail over, if other hosts confirm that it is silent",
    "extents per storage host",
    "attached segments per head",
    "shares per head",
    "named streams of a file on an SMB share",
    "grace period of an NFS share",
    "clients of all shares and namespaced services of a head",
}


def rows() -> dict[str, list[str]]:
    """Maps the first cell of each table row to the other cells."""
    lines = re.findall(r"^\| (.+)\|$", PAGE.partition("## Settings of")[0], re.M)
    cells = [[cell.strip() for cell in line.split("|")] for line in lines]
    return {first: rest for first, *rest in cells if first != "Item"}


def test_limits_match_the_code() -> None:
    assert set(rows()) == {*EXPECTED, *ABOUT}
    assert {name: rows()[name][0] for name in EXPECTED} == EXPECTED


def test_numbers_in_the_notes_match_the_code() -> None:
    said = rows()
    assert f"at most {SEGMENTS_MAX} segments" in said["maximum volume size"][1]
    assert f"may have {POOL_SEGMENTS_MAX:,} segments" in PAGE
    largest = format_size(SEGMENTS_MAX * SEGMENT_MAX_MOST_BYTES)
    assert f"volumes of {largest}" in said["maximum volume size"][1]
    journal = said["journal of a segment with parity"][1]
    assert f"at least {format_size(journal_length(0))}" in journal
    assert f"{journal_copies(1)} replicas with `raid5`, {journal_copies(2)} with" in journal
    assert f"for {HOLD_S:g} s" in said["the manager waits for a silent standby manager"][1]


def _extent() -> Record:
    """Returns a typical extent of a storage host's desired state."""
    hint = LegLocation(
        extent=ExtentId("a" * 16), disk=DiskId("b" * 16), node=NodeId("store1"),
        offset_bytes=64 * GIB, state=LegState.IN_SYNC,
    )  # fmt: skip
    hints = RecoveryMetadata(
        volume_name="database-01", volume_size_bytes=100 * GIB, copies=2, layout=Layout.RAID1,
        segment_length_bytes=64 * GIB, initialised=True, leg_state=LegState.IN_SYNC, segments=2,
        set_revision=12, legs=(hint, hint), settings=VolumeSettings(),
    )  # fmt: skip
    return ExtentSpec(
        id=ExtentId("a" * 16), disk=DiskId("b" * 16), offset_bytes=64 * GIB, length_bytes=64 * GIB,
        volume=VolumeId("c" * 24), segment=1, presence=ExtentPresence.PRESENT, wipe_first=True,
        recovery=hints, epoch=12, head=NodeId("head1"), export_key="d" * 32,
    )  # fmt: skip


def _segment() -> SegmentSpec:
    """Returns a segment of a head's desired state, with two replicas and two networks."""
    ends = tuple(Endpoint(network=n, address="192.168.100.101", port=10810) for n in range(2))
    leg = LegSpec(
        extent=ExtentId("a" * 16), node=NodeId("store1"), state=LegState.IN_SYNC, local=False,
        endpoints=ends, export_name="e" * 50, length_bytes=64 * GIB,
    )  # fmt: skip
    return SegmentSpec(index=1, length_bytes=64 * GIB, initialised=True, legs=(leg, leg))


@pytest.mark.parametrize(
    ("name", "one"),
    [("extents per storage host", _extent()),
     ("attached segments per head", _segment())],
    ids=["extents", "segments"],
)  # fmt: skip
def test_desired_state_fits_in_a_frame(name: str, one: Record) -> None:
    """The documented count fits, with a margin of at most 30 %."""
    said = int(rows()[name][0].removeprefix("about ").replace(",", ""))
    fit = WireLimits().frame_bytes // len(msgspec.msgpack.encode(one))
    assert said <= fit <= said * 1.3
