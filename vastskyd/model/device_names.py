"""Forms and parses the names of all devices and arrays.

device-mapper allows 127 bytes for a name and 128 for a UUID; a leg's UUID is the longest with 69.
QEMU allows 31 bytes for a node name: "x-" and 16 digits.
"""

import re
from functools import lru_cache

import msgspec

from vastskyd.model.ids import ExtentId, VolumeId

UUID_PREFIX = "VASTSKY-"
# Ends the UUID of a guest disk, which udev then does not probe.
GUEST_SUFFIX = "-GUEST"
# The SCSI vendor id of our iSCSI disks, by which other programs know to ignore them.
ISCSI_VENDOR = "VASTSKY"
# Hosts parse the names of the same few devices all the time.
_CACHE_SIZE = 16_384
_EXTENT = re.compile(r"VASTSKY-EXTENT-([0-9a-f]{16})")
_LEG = re.compile(r"VASTSKY-LEG-([0-9a-f]{24})-(\d{1,4})-([0-9a-f]{16})-(\d{1,10})")
_SPLIT = re.compile(r"VASTSKY-SPLIT-([0-9a-f]{16})-(\d{1,10})-(\d{1,2})-(\d{1,10})")
_MASK = re.compile(r"VASTSKY-MASK-([0-9a-f]{16})-(\d{1,10})-[A-Z]+")
_GATE = re.compile(r"VASTSKY-GATE-(\d+:\d+)-[a-z]+")
_ADAPTER = re.compile(r"VASTSKY-ADAPTER-(\d+:\d+)-[a-z0-9]+")
_MIRROR = re.compile(r"VASTSKY-(?:MIRROR|COPIES)-([0-9a-f]{24})-(\d{1,4})-(\d{1,10})")
_CHANGE = re.compile(r"VASTSKY-CHANGE-([0-9a-f]{24})-(\d{1,4})-(\d{1,10})")
_POOL = re.compile(r"VASTSKY-(?:POOL|MAP|SPACE)-([0-9a-f]{24})-(\d{1,10})")
_SNAPSHOT = re.compile(r"VASTSKY-SNAPSHOT-([0-9a-f]{24})-(\d{1,8})-(\d{1,10})")
_SOURCE = re.compile(r"VASTSKY-SOURCE-([0-9a-f]{24})-(\d{1,8})-(\d{1,10})")
_BASE = re.compile(r"VASTSKY-BASE-([0-9a-f]{24})-(\d{1,10})")
_USE = re.compile(r"VASTSKY-VOLUME-([0-9a-f]{24})-USE(\d{1,10})(?:-GUEST)?")
_LINK = re.compile(r"VASTSKY-LINK-([0-9a-f]{24})-(\d{1,10})")
_CIPHER = re.compile(r"VASTSKY-CIPHER-([0-9a-f]{24})(?:-(\d{1,8}))?-(\d{1,10})")
_CLONE = re.compile(r"VASTSKY-CLONE-([0-9a-f]{24})-([0-9a-f]{16})-(\d{1,10})")
_VOLUME = re.compile(r"VASTSKY-VOLUME-([0-9a-f]{24})-(\d{1,10})(-GUEST)?")


class LegName(msgspec.Struct, frozen=True):
    """A leg's device on a head. Its UUID encodes all of these fields."""

    volume: VolumeId
    segment: int
    extent: ExtentId
    epoch: int

    def dm_name(self) -> str:
        return f"vastsky-leg-{self.extent}"

    def dm_uuid(self) -> str:
        return f"VASTSKY-LEG-{self.volume}-{self.segment}-{self.extent}-{self.epoch}"

    @staticmethod
    @lru_cache(_CACHE_SIZE)
    def parse(dm_uuid: str) -> "LegName | None":
        match = _LEG.fullmatch(dm_uuid)
        if match is None:
            return None
        volume, segment, extent, epoch = match.groups()
        return LegName(VolumeId(volume), int(segment), ExtentId(extent), int(epoch))


class MirrorName(msgspec.Struct, frozen=True):
    """The two devices of a segment with layout mirror.

    The volume uses the mirror device, which is stacked on the copies device.
    """

    volume: VolumeId
    segment: int
    epoch: int

    def dm_name(self) -> str:
        return f"vastsky-mirror-{self.volume}-{self.segment}"

    def dm_uuid(self) -> str:
        return f"VASTSKY-MIRROR-{self.volume}-{self.segment}-{self.epoch}"

    def copies_dm_name(self) -> str:
        return f"vastsky-copies-{self.volume}-{self.segment}"

    def copies_dm_uuid(self) -> str:
        return f"VASTSKY-COPIES-{self.volume}-{self.segment}-{self.epoch}"

    @staticmethod
    @lru_cache(_CACHE_SIZE)
    def parse(dm_uuid: str) -> "MirrorName | None":
        """Returns the name for the UUID of either device."""
        match = _MIRROR.fullmatch(dm_uuid)
        if match is None:
            return None
        volume, segment, epoch = match.groups()
        return MirrorName(VolumeId(volume), int(segment), int(epoch))


class ChangeName(msgspec.Struct, frozen=True):
    """The device between a volume and a segment during a layout change."""

    volume: VolumeId
    segment: int
    epoch: int

    def dm_name(self) -> str:
        return f"vastsky-change-{self.volume}-{self.segment}"

    def dm_uuid(self) -> str:
        return f"VASTSKY-CHANGE-{self.volume}-{self.segment}-{self.epoch}"

    @staticmethod
    @lru_cache(_CACHE_SIZE)
    def parse(dm_uuid: str) -> "ChangeName | None":
        match = _CHANGE.fullmatch(dm_uuid)
        if match is None:
            return None
        volume, segment, epoch = match.groups()
        return ChangeName(VolumeId(volume), int(segment), int(epoch))


class PoolName(msgspec.Struct, frozen=True):
    """A volume's thin pool, its metadata device (`map`) and its data device (`space`)."""

    volume: VolumeId
    epoch: int

    def dm_name(self, part: str = "pool") -> str:
        """Returns the name of one of the three devices: `pool`, `map` or `space`."""
        return f"vastsky-{part}-{self.volume}"

    def dm_uuid(self, part: str = "pool") -> str:
        return f"VASTSKY-{part.upper()}-{self.volume}-{self.epoch}"

    @staticmethod
    @lru_cache(_CACHE_SIZE)
    def parse(dm_uuid: str) -> "PoolName | None":
        """Returns the name for the UUID of any of the three devices."""
        match = _POOL.fullmatch(dm_uuid)
        return None if match is None else PoolName(VolumeId(match[1]), int(match[2]))


class SnapshotDeviceName(msgspec.Struct, frozen=True):
    """A snapshot's device on a head. `device` is its thin device id."""

    volume: VolumeId
    device: int
    epoch: int

    def dm_uuid(self) -> str:
        return f"VASTSKY-SNAPSHOT-{self.volume}-{self.device}-{self.epoch}"

    @staticmethod
    @lru_cache(_CACHE_SIZE)
    def parse(dm_uuid: str) -> "SnapshotDeviceName | None":
        match = _SNAPSHOT.fullmatch(dm_uuid)
        if match is None:
            return None
        volume, device, epoch = match.groups()
        return SnapshotDeviceName(VolumeId(volume), int(device), int(epoch))


class CipherName(msgspec.Struct, frozen=True):
    """The hidden device below the dm-crypt device of a volume, or of its snapshot with the thin
    device id `device`."""

    volume: VolumeId
    device: int | None
    epoch: int

    def dm_name(self) -> str:
        return f"vastsky-cipher-{self._owner()}"

    def dm_uuid(self) -> str:
        return f"VASTSKY-CIPHER-{self._owner()}-{self.epoch}"

    def _owner(self) -> str:
        return self.volume if self.device is None else f"{self.volume}-{self.device}"

    @staticmethod
    @lru_cache(_CACHE_SIZE)
    def parse(dm_uuid: str) -> "CipherName | None":
        match = _CIPHER.fullmatch(dm_uuid)
        if match is None:
            return None
        volume, device, epoch = match.groups()
        return CipherName(VolumeId(volume), None if device is None else int(device), int(epoch))


class SourceName(msgspec.Struct, frozen=True):
    """The thin device from which a clone is copied. `device` is its thin device id."""

    volume: VolumeId
    device: int
    epoch: int

    def dm_name(self) -> str:
        return f"vastsky-source-{self.volume}-{self.device}"

    def dm_uuid(self) -> str:
        return f"VASTSKY-SOURCE-{self.volume}-{self.device}-{self.epoch}"

    @staticmethod
    @lru_cache(_CACHE_SIZE)
    def parse(dm_uuid: str) -> "SourceName | None":
        match = _SOURCE.fullmatch(dm_uuid)
        if match is None:
            return None
        volume, device, epoch = match.groups()
        return SourceName(VolumeId(volume), int(device), int(epoch))


class CloneExtentName(msgspec.Struct, frozen=True):
    """A clone's extent on the thin device from which it is copied.

    `volume` and `epoch` belong to the clone's source.
    """

    volume: VolumeId
    extent: ExtentId
    epoch: int

    def dm_name(self) -> str:
        return clone_extent_dm_name(self.extent)

    def dm_uuid(self) -> str:
        return f"VASTSKY-CLONE-{self.volume}-{self.extent}-{self.epoch}"

    @staticmethod
    @lru_cache(_CACHE_SIZE)
    def parse(dm_uuid: str) -> "CloneExtentName | None":
        match = _CLONE.fullmatch(dm_uuid)
        if match is None:
            return None
        volume, extent, epoch = match.groups()
        return CloneExtentName(VolumeId(volume), ExtentId(extent), int(epoch))


class VolumeDeviceName(msgspec.Struct, frozen=True):
    """A volume's device on a head. The epoch distinguishes devices of different attachments.
    udev does not probe the device if it is `for_guest`."""

    volume: VolumeId
    epoch: int
    for_guest: bool = False

    def dm_uuid(self) -> str:
        return f"VASTSKY-VOLUME-{self.volume}-{self.epoch}{GUEST_SUFFIX * self.for_guest}"

    @staticmethod
    @lru_cache(_CACHE_SIZE)
    def parse(dm_uuid: str) -> "VolumeDeviceName | None":
        match = _VOLUME.fullmatch(dm_uuid)
        if match is None:
            return None
        return VolumeDeviceName(VolumeId(match[1]), int(match[2]), for_guest=bool(match[3]))


class BaseName(VolumeDeviceName, frozen=True):
    """The hidden device of a shared volume on its head, which all of its uses reach."""

    def dm_name(self) -> str:
        return f"vastsky-base-{self.volume}-{self.epoch}"

    def dm_uuid(self) -> str:
        return f"VASTSKY-BASE-{self.volume}-{self.epoch}"

    @staticmethod
    @lru_cache(_CACHE_SIZE)
    def parse(dm_uuid: str) -> "BaseName | None":
        match = _BASE.fullmatch(dm_uuid)
        return None if match is None else BaseName(VolumeId(match[1]), int(match[2]))


class UseName(msgspec.Struct, frozen=True):
    """A shared volume's device on a host that uses it. It outlasts the volume's epochs."""

    volume: VolumeId
    number: int

    def dm_uuid(self, *, for_guest: bool = False) -> str:
        return f"VASTSKY-VOLUME-{self.volume}-USE{self.number}{GUEST_SUFFIX * for_guest}"

    @staticmethod
    @lru_cache(_CACHE_SIZE)
    def parse(dm_uuid: str) -> "UseName | None":
        match = _USE.fullmatch(dm_uuid)
        return None if match is None else UseName(VolumeId(match[1]), int(match[2]))

    def link(self) -> "LinkName":
        return LinkName(self.volume, self.number)

    def as_extent(self) -> ExtentId:
        """Returns what stands for an extent in the names of the use's connections."""
        return ExtentId(f"{self.volume}.{self.number}")

    @staticmethod
    def of_path(path: "PathName") -> "UseName | None":
        volume, _, number = path.extent.partition(".")
        return UseName(VolumeId(volume), int(number)) if number else None


class LinkName(msgspec.Struct, frozen=True):
    """The multipath device below a use's device, which queues its I/O while the head changes."""

    volume: VolumeId
    number: int

    def dm_name(self) -> str:
        return f"vastsky-link-{self.volume}-{self.number}"

    def dm_uuid(self) -> str:
        return f"VASTSKY-LINK-{self.volume}-{self.number}"

    @staticmethod
    @lru_cache(_CACHE_SIZE)
    def parse(dm_uuid: str) -> "LinkName | None":
        match = _LINK.fullmatch(dm_uuid)
        return None if match is None else LinkName(VolumeId(match[1]), int(match[2]))


MultipathName = LegName | LinkName


NO_CACHE = "0"
"""The cache id of a connection whose storage host was asked for write-back, and declined."""


class PathName(msgspec.Struct, frozen=True):
    """A head's connection to an extent over one network. The transport stores this name in the
    kernel.

    `turn` numbers the leg's connections. The storage host closes all earlier connections before a
    new one is opened. Release 0.2.0 does not number its connections and always uses turn 0.

    `cache` identifies the disk cache that may hold the unflushed writes of a write-back connection.
    """

    extent: ExtentId
    epoch: int
    network: int
    turn: int = 0
    cache: str = ""

    @property
    def is_cached(self) -> bool:
        return self.cache not in ("", NO_CACHE)

    @property
    def owner(self) -> str:
        """The id of the extent, or of the volume if the connection belongs to a use."""
        return self.extent.partition(".")[0]


class SplitName(msgspec.Struct, frozen=True):
    """The device above a connection to the head's own export server. It reads from the extent
    directly, and writes through the connection."""

    extent: ExtentId
    epoch: int
    network: int
    turn: int

    def dm_name(self) -> str:
        """Has the prefix of links, which the LVM filters of existing hosts reject."""
        return f"vastsky-link-{self.extent}-{self.epoch}-{self.network}-{self.turn}"

    def dm_uuid(self) -> str:
        return f"VASTSKY-SPLIT-{self.extent}-{self.epoch}-{self.network}-{self.turn}"

    @staticmethod
    def of(path: PathName) -> "SplitName":
        return SplitName(path.extent, path.epoch, path.network, path.turn)

    @staticmethod
    @lru_cache(_CACHE_SIZE)
    def parse(dm_uuid: str) -> "SplitName | None":
        match = _SPLIT.fullmatch(dm_uuid)
        return match and SplitName(ExtentId(match[1]), *map(int, match.groups()[1:]))


MASK_PARTS = ("top", "reads", "writes")
# The memory files behind the loop devices of a gate's drain, a mask and a wreck.
GATE_FILE, MASK_FILE, WRECK_FILE = "vastsky-gate", "vastsky-mask", "vastsky-wreck"


class MaskName(msgspec.Struct, frozen=True):
    """The device between a leg and a path with bad sectors, and the two that fail its requests."""

    extent: ExtentId
    epoch: int

    def dm_name(self, part: str = "top") -> str:
        """Has the prefix of links, like a split device."""
        return f"vastsky-link-{self.extent}-{self.epoch}-mask-{part}"

    def dm_uuid(self, part: str = "top") -> str:
        return f"VASTSKY-MASK-{self.extent}-{self.epoch}-{part.upper()}"

    @staticmethod
    def of(leg: LegName) -> "MaskName":
        return MaskName(leg.extent, leg.epoch)

    @staticmethod
    @lru_cache(_CACHE_SIZE)
    def parse(dm_uuid: str) -> "MaskName | None":
        """Returns the name for the UUID of any of the three devices."""
        match = _MASK.fullmatch(dm_uuid)
        return match and MaskName(ExtentId(match[1]), int(match[2]))


FILTER_UUID_PREFIX = "VASTSKY-FILTER-"


class FilterName(msgspec.Struct, frozen=True):
    """The devices `padding` and `entry` of the alignment filter on the device named `below`."""

    below: str

    def dm_name(self, part: str) -> str:
        """Has the prefix of links, like a split device."""
        return f"vastsky-link-filter-{self._suffix(part)}"

    def dm_uuid(self, part: str) -> str:
        return FILTER_UUID_PREFIX + self._suffix(part)

    def _suffix(self, part: str) -> str:
        return f"{self.below.removeprefix('vastsky-')}-{part}"


ADAPTER_NAME_PREFIX = "vastsky-link-adapter-"


class AdapterName(msgspec.Struct, frozen=True):
    """The devices of the adapter on the path with the device number `below`, such as "254:3". The
    adapter keeps that path open, so no other device can get its number."""

    below: str

    def dm_name(self, part: str = "top") -> str:
        """Has the prefix of links, like a split device."""
        return f"{ADAPTER_NAME_PREFIX}{self.below}-{part}"

    def dm_uuid(self, part: str = "top") -> str:
        return f"VASTSKY-ADAPTER-{self.below}-{part}"

    @staticmethod
    def of_part(dm_name: str) -> "AdapterName":
        return AdapterName(dm_name.removeprefix(ADAPTER_NAME_PREFIX).partition("-")[0])

    @staticmethod
    @lru_cache(_CACHE_SIZE)
    def parse(dm_uuid: str) -> "AdapterName | None":
        """Returns the name for the UUID of any of its devices."""
        match = _ADAPTER.fullmatch(dm_uuid)
        return match and AdapterName(match[1])


GATE_NAME_PREFIX = "vastsky-link-gate-"


class GateName(msgspec.Struct, frozen=True):
    """The parts of the gate above the device with the number `below`, which they keep open."""

    below: str

    def dm_name(self, part: str) -> str:
        """Has the prefix of links, like an adapter."""
        return f"{GATE_NAME_PREFIX}{self.below}-{part}"

    def dm_uuid(self, part: str) -> str:
        return f"VASTSKY-GATE-{self.below}-{part}"

    @staticmethod
    @lru_cache(_CACHE_SIZE)
    def parse(dm_uuid: str) -> "GateName | None":
        match = _GATE.fullmatch(dm_uuid)
        return match and GateName(match[1])


def volume_dm_name(name: str) -> str:
    """Returns the device-mapper name. The udev rule makes /dev/vastsky/NAME from it."""
    return f"vastsky-volume-{name}"


def parse_volume_dm_name(dm_name: str) -> str:
    """Returns the NAME of the device's link /dev/vastsky/NAME; empty for any other device."""
    return dm_name.partition(volume_dm_name(""))[2]


def snapshot_dm_name(name: str) -> str:
    """Returns the device-mapper name of the snapshot VOLUME@SNAPSHOT. The udev rule makes
    /dev/vastsky/VOLUME@SNAPSHOT from it."""
    return f"vastsky-snapshot-{name}"


def stale_device_name(volume: VolumeId, epoch: int) -> str:
    """Returns the name for a fenced volume's device that programs still have open."""
    return f"vastsky-wreck-{volume}-{epoch}"


def name_when_abandoned(dm_uuid: str) -> str | None:
    """Returns the new name of a volume or snapshot device that is abandoned while still open, or
    None for other devices.
    """
    if (volume := VolumeDeviceName.parse(dm_uuid)) is not None:
        return stale_device_name(volume.volume, volume.epoch)
    if (use := UseName.parse(dm_uuid)) is not None:
        return f"vastsky-wreck-{use.volume}-use{use.number}"
    if (snapshot := SnapshotDeviceName.parse(dm_uuid)) is not None:
        return f"{stale_device_name(snapshot.volume, snapshot.epoch)}-{snapshot.device}"
    return None


def is_base(dm_name: str) -> bool:
    return dm_name.startswith("vastsky-base-")


def is_abandoned(dm_name: str) -> bool:
    return dm_name.startswith("vastsky-wreck-")


def volume_device(name: str) -> str:
    return f"/dev/vastsky/{name}"


def extent_dm_name(extent: ExtentId) -> str:
    return f"vastsky-extent-{extent}"


def clone_extent_dm_name(extent: ExtentId) -> str:
    return f"vastsky-clone-{extent}"


def extent_dm_uuid(extent: ExtentId) -> str:
    return f"VASTSKY-EXTENT-{extent}"


@lru_cache(_CACHE_SIZE)
def parse_extent_uuid(dm_uuid: str) -> ExtentId | None:
    match = _EXTENT.fullmatch(dm_uuid)
    return None if match is None else ExtentId(match[1])


def array_uuid(volume: VolumeId, segment: int) -> str:
    """Returns md's array UUID as 32 hex digits."""
    return f"{volume}{segment:08x}"


def parse_array_uuid(uuid: str) -> tuple[VolumeId, int]:
    return VolumeId(uuid[:24]), int(uuid[24:], 16)
