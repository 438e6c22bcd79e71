"""Holds everything that is needed only beside hosts of the previous release.

Recording a release changes `RELEASE`, empties `NEW`, and deletes the other names with their uses.
"""

from collections.abc import Callable, Container, Iterable
from typing import Final

RELEASE: Final = "0.10.0"

NEW: Final[frozenset[str]] = frozenset({"AdoptStore.force", "NoteFenced.with_devices"}) | {
    "ServeVolume.force_address", "ServeMount.force_address", "CreateShare.force_address",
    "ShareVolume.force_address", "SetShare.force_address", "CreateStore.force_address",
    "AdoptStore.force_address", "SetStore.force_address",
    "NewShare.force_address", "NewStore.force_address", "NewShare.path",
    "CreateShare.path", "ShareVolume.path", "SetShare.path", "SetPaused",
    "SetFailback", "SetVolume.failback",
    "SetLun", "SetVolume.lun", "SetVolume.serial", "CreateVolume.lun", "CreateVolume.serial",
    "SetFollow.force", "SetVolume.force",
    "ServeVolume.target", "ServeVolume.chap_user", "ServeVolume.chap_secret",
    "ServeVolume.further_addresses", "ServeMount.further_addresses", "NewShare.further_addresses",
    "CreateShare.further_addresses", "ShareVolume.further_addresses", "SetShare.further_addresses",
    "NewShare.follow", "CreateShare.follow", "ShareVolume.follow", "SetShare.units",
    "ListVolumes.away", "ShowConfiguration", "AddStoreSet.set_id",
}  # fmt: skip
"""The requests ("Type"), fields ("Type.field") and enum members ("Type.value") that it lacks, at
any depth of a request. They are refused until all hosts are upgraded: manager/state/upgrade.py."""

CAPABILITY_NAMES: Final = (
    "salvage", "blank_check", "unencrypted_transports", "host_network", "mount_points",
    "followers", "standby_manager",
)  # fmt: skip
"""Its leader gives volumes with these features only to hosts that report the names."""

JOIN_WITHOUT_LEVEL: Final = {"level": 0}
"""Its managers reject `Join.level`, so a joining host repeats its request with this change."""

STEPS_MARKER: Final = "owners.py"
"""It writes no level beside the steps of a served volume, but is the first to write this file."""


def ignores_inspection(node: str, older: Container[str]) -> bool:
    """Returns whether the node is one of its hosts, which never answer `ExtentSpec.inspect`."""
    return node in older


def may_list_blocks(is_refused: bool) -> bool:
    """Its heads leave a sector in a leg's list after its entry has gone. If the sector is lost
    again, stale data passes for an overwrite. So digests are stored only once it is refused."""
    return is_refused


def searches_only_log(node: str, older: Container[str]) -> bool:
    """Returns whether the node is one of its hosts, which find bad sectors in the kernel's log.
    Only these need `Masks.spare_log`, `_UNLOGGED_S` and `SetUpMultipath.retry`."""
    return node in older


def reverted_revision(reported: int, current: int) -> int:
    """Its hosts report no revision of a reverted leg, which it always prefers to a stale one."""
    return reported or current


def has_other_digest(digest: str) -> bool:
    """Returns whether its leader has stored this digest of a request, which cannot be compared."""
    return not digest.startswith("sha256:")


def cannot_create_mount_point(has_marker: Callable[[str], bool]) -> bool:
    """Returns whether its steps have failed before the mount. They would fail forever, because
    they do not lift the immutable flag of /srv/vastsky."""
    return has_marker("problem") and not (has_marker("mounted") or has_marker("announced"))


def cannot_bind(units: Iterable[str]) -> bool:
    """Its steps bind only services to a mount."""
    return not all(each.endswith(".service") for each in units)


def cannot_add(further_addresses: Iterable[str]) -> bool:
    """Its steps know only one address."""
    return any(further_addresses)


def needs_adapter(lacks_adapter: bool) -> bool:
    """Its heads map paths without adapters. The devices above such a leg may also drop flushes, and
    an automatic move or snapshot can need them before the volume is attached again. Only these need
    `drops_flushes`, `misses_flushes`, `missing_flushes`, `ReloadLink`, `ReloadUse`, `Uses.amend`,
    `Plan.without_steps` and the argument `reload` of `plan_volume_crypt` and `plan_crypt`."""
    return lacks_adapter
