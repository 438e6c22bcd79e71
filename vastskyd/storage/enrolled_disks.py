"""Finds the cluster's disks in this host, and reads and writes their metadata."""

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass, field

import msgspec

from vastskyd.model.ages import Lineage
from vastskyd.model.changes import by_id
from vastskyd.model.cluster.flushes import FlushProfile, classify
from vastskyd.model.cluster.smart import SmartHealth
from vastskyd.model.disk_selection import FROM_DISKS, match
from vastskyd.model.errors import (
    ConflictError,
    DamagedError,
    InvalidError,
    LateError,
    NotFoundError,
    VastskyError,
)
from vastskyd.model.ids import ClusterId, DiskId, ExtentId
from vastskyd.model.memo import Memo
from vastskyd.model.ondisk.disk_metadata import AREA_START_BYTES, DiskDescription, ExtentRecord
from vastskyd.model.ondisk.disk_metadata_codec import encode, unstored_settings
from vastskyd.model.ondisk.disk_metadata_slots import (
    Current,
    Damaged,
    Empty,
    Found,
    NeedsUpgrade,
    choose,
    next_slot,
)
from vastskyd.model.protocol.host_inventory import DiskInventory
from vastskyd.model.state.desired_state import DiskSpec
from vastskyd.model.state.reported_state import (
    CandidateStatus,
    DiskClaim,
    DiskCondition,
    DiskStatus,
)
from vastskyd.model.units import MIB, align_down, format_size
from vastskyd.ports.disks import BlockDevice, Disks
from vastskyd.ports.host import Clock
from vastskyd.ports.unexpected_errors import as_vastsky_error
from vastskyd.storage.disk_identity import DiskIdentity, is_unchanged
from vastskyd.storage.extent_metadata import with_lineage
from vastskyd.storage.flush_profile import flush_profile
from vastskyd.storage.latency_monitor import LatencyMonitor
from vastskyd.storage.smart_monitor import SmartMonitor

log = logging.getLogger(__name__)

# A pass then leaves the remaining disks to the next, so that fences and exports do not wait.
_ENROLLING_S = 0.5
_DISK_MIN_BYTES = 64 * MIB


class _Foreign(msgspec.Struct, frozen=True):
    """Why a disk with vastskyd metadata cannot be used as an enrolled disk."""

    reason: str
    claim: DiskClaim | None = None
    is_copy: bool = False


_UNREADABLE = DiskClaim(cluster=ClusterId(""), cluster_name="", disk=DiskId(""))


@dataclass
class EnrolledDisk:
    """An enrolled disk that is present in this host.

    `failed` says why the disk must not be used; empty while it works. `refused_scan` is the number
    of the scan after which a metadata write first failed. `unsure`: the last write returned an
    error, but may have reached the disk or may still do so. `unstored` names the
    volumes whose settings did not fit into the metadata. `timed`: `measure` was tried.
    `has_fixed_cache`: the last attempt to disable its write cache has failed.
    """

    block: BlockDevice
    current: Current
    failed: str = ""
    refused_scan: int | None = None
    unsure: bool = False
    unstored: tuple[str, ...] = ()
    timed: bool = False
    has_fixed_cache: bool = False
    writing: asyncio.Lock = field(default_factory=asyncio.Lock)
    _records: Memo[..., dict[ExtentId, ExtentRecord]] = field(default_factory=lambda: Memo(by_id))

    def record(self, extent: ExtentId) -> ExtentRecord | None:
        return self._records(self.current.description.extents).get(extent)

    @property
    def path(self) -> str:
        return self.block.path

    @property
    def description(self) -> DiskDescription:
        return self.current.description

    @property
    def flush(self) -> FlushProfile:
        return flush_profile(self.description.flush, self.block, self.has_fixed_cache)


class EnrolledDisks:
    """The cluster's disks in this host. `auto_enroll` has the path patterns of disks to enrol
    automatically. `scan_error` says why the last scan failed; empty if it succeeded. Each write
    stores the stamp of `lineage`."""

    def __init__(
        self,
        disks: Disks,
        cluster: ClusterId,
        cluster_name: str,
        smart: SmartMonitor,
        latency: LatencyMonitor,
    ) -> None:
        self.auto_enroll: tuple[str, ...] = ()
        self.scan_error = ""
        self.lineage: Lineage | None = None
        self.first_scan = asyncio.Event()
        self._disks = disks
        self._identity = DiskIdentity(disks, cluster)
        self._smart = smart
        self._latency = latency
        self._cluster = cluster
        self._cluster_name = cluster_name
        self._present: dict[DiskId, EnrolledDisk] = {}
        self._foreign: dict[str, _Foreign] = {}
        self._refused: dict[DiskId, VastskyError] = {}
        self._removed: set[DiskId] = set()
        self._retired: set[DiskId] = set()
        self._blocks: tuple[BlockDevice, ...] = ()
        self._scans = 0

    def get(self, disk: DiskId) -> EnrolledDisk | None:
        """Returns the disk if it is present and works."""
        found = self._present.get(disk)
        return None if found is None or found.failed else found

    def all(self) -> dict[DiskId, EnrolledDisk]:
        """Returns all present disks, including failed ones."""
        return dict(self._present)

    def hung(self) -> set[DiskId]:
        stalled_s = self._latency.stalled_s
        return {disk for disk, each in self._present.items() if stalled_s(each.block.kernel_name)}

    def holder_of(self, extent: ExtentId) -> DiskId | None:
        return next((disk for disk, each in self._present.items() if each.record(extent)), None)

    @property
    def scanned(self) -> bool:
        return self._scans > 0

    def inventory(self) -> tuple[DiskInventory, ...]:
        """Lists the cluster's disks in this host, even those unknown to the manager."""
        return tuple(
            DiskInventory(
                id=disk,
                path=found.path,
                serial=found.block.serial,
                size_bytes=found.block.size_bytes,
                generation=found.current.generation,
                failed=found.failed,
            )
            for disk, found in sorted(self._present.items())
        )

    def foreign(self) -> tuple[str, ...]:
        """Lists the disks whose metadata this cluster cannot use, as "PATH: REASON"."""
        return tuple(f"{path}: {self._foreign[path].reason}" for path in sorted(self._foreign))

    async def try_scan(self) -> None:
        """Scans the disks. If that fails, sets `scan_error` and keeps the previous result."""
        try:
            await self.scan()
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            message = as_vastsky_error("list of this host's disks", raised).message
            if message != self.scan_error:
                log.error("the disks of this host cannot be listed: %s", message)
            self.scan_error = message
        self.first_scan.set()

    async def scan(self, *, reread: tuple[str, ...] = ()) -> None:
        """Finds disks that were added or removed. The paths in `reread` are read even if this host
        has not written to them since the last scan: another host may have."""
        self._blocks = await self._disks.list(reread=reread)
        self.scan_error = ""
        self._scans += 1
        self._identity.update(self._blocks)
        blocks = {block.path: block for block in self._blocks}
        gone: dict[DiskId, str] = {}
        for disk, enrolled in list(self._present.items()):
            block = blocks.get(enrolled.path)
            if block is not None and is_unchanged(block, enrolled.block):
                enrolled.block = block
            else:
                gone[disk] = enrolled.path
                del self._present[disk]
        known = {enrolled.path for enrolled in self._present.values()}
        self._foreign = {path: why for path, why in self._foreign.items() if path in blocks}
        found: dict[DiskId, list[EnrolledDisk]] = {}
        for block in self._blocks:
            if block.member and block.path not in known:
                new = await self._read_description(block)
                if new is not None:
                    found.setdefault(new.description.disk, []).append(new)
        for disk, copies in found.items():
            await self._add(disk, copies)
        for disk, path in gone.items():
            if disk not in self._present:  # else only its path has changed
                log.warning("disk %s was removed from %s", disk, path)
                self._retired.discard(disk)
                self._removed.add(disk)

    async def _add(self, disk: DiskId, devices: list[EnrolledDisk]) -> None:
        """Accepts a disk only if all devices with its id are paths to it: a copy may be older."""
        own = self._present.get(disk) or max(devices, key=lambda each: each.block.has_extents)
        others = [each.block for each in devices if each is not own]
        is_same = {each.path: await self._identity.compare(own.block, each) for each in others}
        claim = _claim(own.description)
        if disk not in self._present and not all(is_same.values()):
            paths = " and ".join(each.path for each in devices)
            reason = f"disk {disk} is present more than once, at {paths}: remove the copies"
            self._foreign |= {each.path: _Foreign(reason, claim) for each in devices}
            return
        self._present[disk] = own
        self._removed.discard(disk)
        for path in (own.path, *is_same):
            self._foreign.pop(path, None)
        for path in (path for path, same in is_same.items() if not same):
            is_copy = is_same[path] is False
            reason = f"a copy{'' if is_copy else ' or path'} of disk {disk}, which is at {own.path}"
            self._foreign[path] = _Foreign(reason, claim, is_copy)

    async def _read_description(self, block: BlockDevice) -> EnrolledDisk | None:
        """Returns the disk if it belongs to this cluster; else records it as foreign."""
        try:
            found = choose((await self._disks.read_slots(block.path)).slots)
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            error = as_vastsky_error(f"read the metadata of {block.path}", raised)
            self._foreign[block.path] = _Foreign(f"cannot be read: {error.message}")
            return None
        match found:
            case Current() if found.description.cluster == self._cluster:
                return EnrolledDisk(block, found)
            case Current():
                claim = _claim(found.description)
                reason = f"disk {claim.disk} of another cluster, {claim.cluster_name}"
                reason += f" ({claim.cluster})" if claim.cluster_name else str(claim.cluster)
                if found.description.extents:
                    reason += f"; {FROM_DISKS} recovers its volumes"
                self._foreign[block.path] = _Foreign(reason, claim)
            case Damaged():
                reason = f"damaged vastsky disk: {found.message}"
                self._foreign[block.path] = _Foreign(reason, _UNREADABLE)
            case NeedsUpgrade():
                self._foreign[block.path] = _Foreign(found.message, _UNREADABLE)
            case Empty():
                self._foreign[block.path] = _Foreign("was a vastsky disk")
        return None

    def smart_paths(self, specs: tuple[DiskSpec, ...]) -> dict[DiskId, str]:
        """Returns the path from which to read each disk's SMART data, including disks that are
        being enrolled. For partitions and loop devices this is the underlying drive.
        """
        paths = {disk: found.block.drive or found.path for disk, found in self._present.items()}
        drives = {name: b.drive for b in self._blocks for name in (b.path, *b.aliases) if b.drive}
        wanted = {s.id: drives.get(s.path, s.path) for s in specs if s.enrol}
        return wanted | paths

    async def enrol(self, specs: tuple[DiskSpec, ...], clock: Clock) -> bool:
        """Enrols new disks once their SMART health is known; `statuses` reports errors. Returns
        whether to continue at once. After a refusal, the manager's answer starts the next pass."""
        end_s = clock.monotonic_s() + _ENROLLING_S
        for spec in specs:
            if spec.enrol and self.get(spec.id) is None and self._smart.asked(spec.id):
                await self._try_enrol(spec)
                if clock.monotonic_s() >= end_s:
                    return spec.id not in self._refused
        return False

    async def _try_enrol(self, spec: DiskSpec) -> None:
        try:
            await self._enrol(spec)
            self._refused.pop(spec.id, None)
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            error = as_vastsky_error(f"enrol {spec.path}", raised)
            self._refused[spec.id] = error.with_traceback(None)

    async def _enrol(self, spec: DiskSpec) -> None:
        await self.scan(reread=(spec.path,))  # the disk may be in use by now
        block = self._block_at(spec.path)
        if block is None:
            raise NotFoundError(
                f"this host has no disk {spec.path}",
                hint="`vastskyctl disk list --all` lists its disks",
            )
        before = next((d for d, found in self._present.items() if found.path == block.path), None)
        await self._refuse_unfit(spec, block, before)
        if before is not None and await self._identity.disk_on(block) != before:
            del self._present[before]  # another host has enrolled it
            self._retired.discard(before)
            before = None
        if block.found:
            present = {disk: each.block for disk, each in self._present.items()}
            await self._identity.check_wipe(spec, block, present)
            await self._disks.erase_signatures(block.path)
        found = choose((await self._disks.read_slots(block.path)).slots)
        description = DiskDescription(
            cluster=self._cluster,
            disk=spec.id,
            cluster_name=self._cluster_name,
            area_start_bytes=AREA_START_BYTES,
            area_end_bytes=_area_end_bytes(block),
            disk_class=spec.disk_class or _proposed_class(block),
            default_copies=spec.default_copies,
        )
        # Both slots are written, so that no older metadata remains on the disk.
        first = await self._write(block.path, description, found)
        second = await self._write(block.path, description, first)
        if before is not None:
            del self._present[before]
            self._retired.discard(before)
        self._present[spec.id] = EnrolledDisk(block, second)
        await self.measure(spec.id, self._present[spec.id])
        log.info("disk %s enrolled at %s", spec.id, block.path)
        if others := self._identity.lookalikes(block):
            await self.scan(reread=tuple(each.path for each in others))

    async def measure(self, disk: DiskId, enrolled: EnrolledDisk) -> None:
        """Stores the disk's flush latency. After a failure, the next vastskyd tries again."""
        enrolled.timed = True
        try:
            await self.verify(enrolled)
            flush = classify(*await self._disks.time_flush(enrolled.path))
            if self.get(disk) is enrolled:
                await self.describe(disk, lambda now: msgspec.structs.replace(now, flush=flush))
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            what = f"the flush latency of {enrolled.path} is unknown"
            log.warning("%s: %s", what, as_vastsky_error(what, raised).message)

    def _block_at(self, path: str) -> BlockDevice | None:
        return next((b for b in self._blocks if path in (b.path, *b.aliases)), None)

    async def _refuse_unfit(
        self, spec: DiskSpec, block: BlockDevice, before: DiskId | None
    ) -> None:
        """Raises ConflictError if the disk must not be enrolled.

        `before` is its id if it already has metadata of this cluster.
        """
        if before is not None and before not in self._retired:
            raise ConflictError(
                f"{spec.path} is already a disk of this cluster",
                hint=f"`vastskyctl disk show {before}` shows its state",
            )
        if block.size_bytes < _DISK_MIN_BYTES:
            raise ConflictError(
                f"{spec.path} is too small: it has {format_size(block.size_bytes)},"
                f" the minimum is {format_size(_DISK_MIN_BYTES)}",
                hint="choose a larger disk: `vastskyctl disk list --all` lists them",
            )
        smart = self._smart.reading(spec.id)
        if smart is not None and smart.health is SmartHealth.FAILING and not spec.failing:
            raise ConflictError(
                f"{spec.path} reports that it is failing (SMART): {smart.reason}",
                hint=f"to enrol it anyway: `vastskyctl disk enrol {spec.path} --ignore-smart`",
            )
        if block.found and not spec.wipe:
            what, _ = self._content(block)
            raise ConflictError(
                f"{spec.path} is not empty: {what}",
                hint=f"`lsblk -f {spec.path}` shows what uses it; release it first"
                if block.in_use
                else f"to destroy its contents: `vastskyctl disk enrol {spec.path} --wipe`",
            )
        if spec.automatic and (left := await self._disks.remnants(block.path)):
            raise ConflictError(
                f"{spec.path} is not new: {left}",
                hint=f"to enrol it anyway: `vastskyctl disk enrol {spec.path}`",
            )

    async def _write(self, path: str, description: DiskDescription, found: Found) -> Current:
        to, description = next_slot(found), with_lineage(description, self.lineage)
        await self._disks.write_slot(path, to.slot, encode(description, to.generation))
        return Current(description, to.generation, to.slot)

    async def describe(
        self,
        disk: DiskId,
        change: Callable[[DiskDescription], DiskDescription],
        *,
        step: int = 0,
    ) -> None:
        """Applies `change` to the disk's metadata and writes it durably. With a `step` for its
        generation, it is written even if it is unchanged.

        Concurrent changes are serialized. A disk that still fails writes after the next scan is
        marked as failed; until then it may just have been unplugged.
        """
        enrolled = self._present[disk]
        async with enrolled.writing:
            description = change(enrolled.description)
            if description == enrolled.description and not (enrolled.unsure or step):
                return
            enrolled.unsure = True  # the next write goes to the same slot, and so replaces this one
            skipped = enrolled.current.generation + max(0, step - 1)
            last = msgspec.structs.replace(enrolled.current, generation=skipped)
            try:
                enrolled.current = await self._write(enrolled.path, description, last)
            except (DamagedError, InvalidError, LateError):
                raise
            except Exception as raised:
                error = as_vastsky_error(f"write the metadata of disk {disk}", raised)
                if enrolled.refused_scan is None:
                    enrolled.refused_scan = self._scans
                elif enrolled.refused_scan < self._scans:
                    enrolled.failed = f"its metadata cannot be written: {error.message}"
                raise
            enrolled.refused_scan = None
            enrolled.unsure = False
            enrolled.unstored = unstored_settings(description)

    async def update(self, spec: DiskSpec) -> None:
        """Writes what a database rebuild needs, and any added space, to the disk's metadata."""
        if (enrolled := self.get(spec.id)) is None:
            return

        def updated(now: DiskDescription) -> DiskDescription:
            return msgspec.structs.replace(
                now,
                disk_class=spec.disk_class or now.disk_class,
                default_copies=spec.default_copies,
                history=spec.histories[-1] if spec.histories else now.history,
                deleted=tuple(each for each in now.deleted if each not in spec.undeleted),
                area_end_bytes=max(now.area_end_bytes, _area_end_bytes(enrolled.block)),
            )

        if updated(enrolled.description) != enrolled.description:
            await self.verify(enrolled)
            await self.describe(spec.id, updated)

    async def verify(self, enrolled: EnrolledDisk) -> None:
        """Raises ConflictError if another program or host has replaced the disk's metadata.
        Adopts an earlier version of it, so that the next pass finds the disk reverted."""
        known = enrolled.current
        found = choose((await self._disks.read_slots(enrolled.path)).slots)
        was_written = enrolled.unsure or enrolled.current is not known
        if isinstance(found, Current) and found.description.disk == known.description.disk:
            if found.generation == known.generation or was_written:
                return
            if found.generation < known.generation:
                enrolled.current = found
        raise ConflictError("its metadata was changed by another program or host")

    @property
    def overflow(self) -> str:
        """Which settings a rebuild of the database would not find on this host's disks."""
        return "; ".join(
            f"{each.path} lacks the settings of {', '.join(each.unstored[:5])}"
            f"{' and others' * (len(each.unstored) > 5)}, so keep a recent cluster backup"
            for each in self._present.values()
            if each.unstored
        )

    def retire_unknown(self, specs: tuple[DiskSpec, ...]) -> None:
        """Marks the cluster's disks that the manager does not list as retired."""
        known = {spec.id for spec in specs}
        self._retired = set(self._present) - known
        self._removed &= known
        self._refused = {disk: error for disk, error in self._refused.items() if disk in known}

    def statuses(self, specs: tuple[DiskSpec, ...], *, settled: bool) -> tuple[DiskStatus, ...]:
        """Returns the status of each disk in `specs`, and of retired disks: one may have been moved
        here from another host. An absent disk is reported missing only if it was removed while
        vastskyd ran, or if the host has `settled`: udev has had time to find all disks."""
        found = [self._status(spec, settled=settled) for spec in specs]
        statuses = [status for status in found if status is not None]
        statuses += [self._present_status(disk) for disk in sorted(self._retired)]
        return tuple(statuses)

    def _status(self, spec: DiskSpec, *, settled: bool) -> DiskStatus | None:
        if spec.id in self._present:
            return self._present_status(spec.id)
        refused = self._refused.get(spec.id) if spec.enrol else None
        if refused is not None:
            return DiskStatus(
                id=spec.id,
                path=spec.path,
                condition=DiskCondition.REFUSED,
                message=refused.message,
                error_code=refused.code,
                hint=refused.hint,
            )
        if not spec.enrol and self.scanned and (settled or spec.id in self._removed):
            return DiskStatus(
                id=spec.id,
                path=spec.path,
                condition=DiskCondition.MISSING,
                message=self._why_missing(spec),
            )
        return None

    def _why_missing(self, spec: DiskSpec) -> str:
        block = self._block_at(spec.path)
        content = "" if block is None else self._content(block)[0]
        if not content:
            return f"no disk of this host carries its metadata (was {spec.path})"
        return f"no disk of this host carries its metadata; {spec.path} now holds: {content}"

    def _present_status(self, disk: DiskId) -> DiskStatus:
        enrolled = self._present[disk]
        block = enrolled.block
        return DiskStatus(
            id=disk,
            path=block.path,
            condition=DiskCondition.FAILED if enrolled.failed else DiskCondition.PRESENT,
            size_bytes=block.size_bytes,
            area_start_bytes=enrolled.description.area_start_bytes,
            area_end_bytes=enrolled.description.area_end_bytes,
            message=enrolled.failed,
            slow_ms=self._latency.slow_ms(block.kernel_name),
            stalled_s=self._latency.stalled_s(block.kernel_name),
            smart=self._smart.reading(disk),
            drive=block.drive,
            file=block.file,
            aliases=(*block.aliases, *self._identity.other_paths(block)),
            sector_bytes=block.sector_bytes,
            disk_class=enrolled.description.disk_class or _proposed_class(block),
            integrity=block.integrity,
            flush=enrolled.flush,
            history=enrolled.description.history,
        )

    def candidates(self) -> tuple[CandidateStatus, ...]:
        """Lists the block devices that are not enrolled, and retired disks."""
        enrolled = {e.path for disk, e in self._present.items() if disk not in self._retired}
        enrolled.update(*(self._identity.other_paths(e.block) for e in self._present.values()))
        return tuple(self._candidate(block) for block in self._blocks if block.path not in enrolled)

    def _candidate(self, block: BlockDevice) -> CandidateStatus:
        found, claim = self._content(block)
        names = () if block.partition else (block.path, *block.aliases)
        return CandidateStatus(
            path=block.path,
            serial=block.serial,
            size_bytes=block.size_bytes,
            found=found,
            in_use=block.in_use,
            aliases=block.aliases,
            claim=claim,
            is_copy=block.path in self._foreign and self._foreign[block.path].is_copy,
            matches=match(self.auto_enroll, names),
        )

    def _content(self, block: BlockDevice) -> tuple[str, DiskClaim | None]:
        """Describes the contents of a device that this cluster does not use; empty if
        it is blank."""
        for disk in self._retired:
            if self._present[disk].path == block.path:
                reason = f"disk {disk} of this cluster, which the manager does not know"
                description = self._present[disk].description
                return reason + _volumes_note(description), _claim(description)
        foreign = self._foreign.get(block.path, _Foreign(block.found))
        return foreign.reason, foreign.claim


def _volumes_note(description: DiskDescription) -> str:
    """Names what a wipe would destroy: a removed host may have continued to write."""
    names = sorted({each.volume_name for each in description.extents if each.volume_name})
    more = f" and {len(names) - 3} more" if names[3:] else ""
    return f", with legs of {', '.join(names[:3])}{more}" if names else ""


def _area_end_bytes(block: BlockDevice) -> int:
    return align_down(block.size_bytes) - MIB


def _proposed_class(block: BlockDevice) -> str:
    return "hdd" if block.rotational else "ssd"


def _claim(description: DiskDescription) -> DiskClaim:
    return DiskClaim(
        cluster=description.cluster,
        cluster_name=description.cluster_name,
        disk=description.disk,
    )
