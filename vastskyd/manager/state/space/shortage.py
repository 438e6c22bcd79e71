"""Explains why a volume does not fit, for the cluster and for each disk."""

import dataclasses
import re
from collections.abc import Collection, Iterable, Sequence

import msgspec

from vastskyd.manager.state.space.placement import (
    SEGMENTS_MAX,
    DiskGroup,
    FreeSpace,
    PlacedExtent,
    PlacementPolicy,
    find_places,
    group_by_sector_size,
    smallest_extent,
)
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.errors import NoSpaceError
from vastskyd.model.units import SECTOR_BYTES, align_up, format_above, format_size

SIZE_DECIMALS = 2
"""Decimals of the largest size that fits. With only one, a tenth of the size could be lost."""

_NAMES_MAX = 3
_CANDIDATES = "(`vastskyctl disk list --all` shows candidates)"


def no_space_error(
    size_bytes: int, largest_bytes: int, spaces: list[FreeSpace], policy: PlacementPolicy
) -> NoSpaceError:
    """Returns the error for a volume of which only `largest_bytes` would fit."""
    largest = format_largest_size(largest_bytes)
    fits = f": the largest that fits now is {largest};" if largest_bytes else ", nor for less:"
    less = f"ask for {largest} or less" if largest_bytes else "delete volumes"
    less += "" if policy.parity_legs else fewer_legs_hint(policy, 0)
    if size_bytes > policy.size_max_bytes:
        return _too_large(size_bytes, largest_bytes, less, policy)
    size_bytes = align_up(size_bytes)
    groups = group_by_sector_size(spaces, policy)
    if len(groups) > 1 and _fits_on_any_sectors(size_bytes, spaces, policy):
        reason = _sector_sizes(groups)
    else:
        fullest = max(groups, key=lambda group: group.free_bytes, default=None)
        there = fullest.spaces if fullest else []
        by_domain = _free_by_domain(there, policy)
        if sum(free > 0 for free in by_domain.values()) < policy.copies:
            return _too_few(there, by_domain, policy)
        reason = _shortage(size_bytes, there, by_domain, policy)
    size = format_above(size_bytes, largest_bytes)
    # Fewer legs need more space in total, so they help only if it is unevenly spread.
    fitting = (each for each in policy.narrower() if find_places(size_bytes, spaces, each))
    if narrower := next(fitting, None):
        less += fewer_legs_hint(policy, narrower.copies)
    return NoSpaceError(
        f"not enough space for {size} in {policy.described}{fits} {reason}",
        hint=f"enrol more disks {_CANDIDATES}, or {less}",
    )


def fewer_legs_hint(policy: PlacementPolicy, domains: int) -> str:
    """Returns the end of a hint: what can be stored on this many hosts or drives."""
    if not policy.parity_legs:
        copies = min(policy.copies - 1, domains or policy.copies)
        option = f" (--copies {copies})" if copies > 1 else ""
        return f", or ask for fewer copies{option}" if policy.copies > 1 else ""
    if domains > 2 * policy.parity_legs:
        return f", or ask for --legs {domains}"
    return ", or use --layout raid5" if domains > 2 else ", or use --layout raid1"


def with_set_command(hint: str, volume: str) -> str:
    """Adapts a hint that ends in `fewer_legs_hint` to an existing volume."""
    return re.sub(
        r"\(--copies (\d)\)",
        lambda found: f"(`vastskyctl volume set {volume} --copies {found[1]}`)",
        hint,
    )


def _share(policy: PlacementPolicy) -> str:
    """Names what one host stores of a volume."""
    return "leg" if policy.parity_legs else "copy"


def format_largest_size(size_bytes: int) -> str:
    """Returns the size with up to two decimals, such as "9.98 GiB" or "13.0 MiB"."""
    number, unit = format_size(size_bytes, SIZE_DECIMALS).split()
    return f"{number.removesuffix('0') if '.' in number else number} {unit}"


def _too_large(
    size_bytes: int, largest_bytes: int, less: str, policy: PlacementPolicy
) -> NoSpaceError:
    fits = f"the largest that fits now is {format_largest_size(largest_bytes)}"
    size = format_above(size_bytes, policy.size_max_bytes)
    segment = format_size(policy.segment_max_bytes)
    if largest_bytes == policy.size_max_bytes:
        less += (
            "; larger segments make larger volumes: `segment_max` in [placement] of"
            " /etc/vastsky/vastskyd.toml on the manager"
        )
    return NoSpaceError(
        f"{size} is too large for a volume: it has at most {SEGMENTS_MAX} segments of {segment};"
        f" {fits if largest_bytes else 'and none fits now'}",
        hint=less,
    )


def _free_by_domain(spaces: list[FreeSpace], policy: PlacementPolicy) -> dict[str, int]:
    """Returns the free bytes of each host, or of each drive if copies may share a host."""
    free: dict[str, int] = {}
    for space in spaces:
        domain = space.location.domain(policy.failure_domain)
        free[domain] = free.get(domain, 0) + (space.free_bytes if space.largest_bytes else 0)
    return free


def _too_few(
    spaces: list[FreeSpace], by_domain: dict[str, int], policy: PlacementPolicy
) -> NoSpaceError:
    """Returns the error for fewer hosts or drives with free space than copies."""
    free = sum(free > 0 for free in by_domain.values())
    have = "none has any" if not free else f"{free} {'has' if free == 1 else 'have'} any"
    hint = "enrol another disk"
    if policy.failure_domain is FailureDomain.HOST:
        where = f"disks with free space on {policy.copies} storage nodes"
        hint = "enrol a disk on another node"
    else:
        where = f"free space on {policy.copies} drives"
    if policy.copies == 1:
        needs, hint = "1 copy needs a disk with free space", "enrol a disk"
    else:
        needs = f"{policy.described} need {where}"
    hint += f" {_CANDIDATES}{fewer_legs_hint(policy, free)}"
    if (
        policy.failure_domain is FailureDomain.HOST
        and sum(space.largest_bytes > 0 for space in spaces) >= policy.copies
    ):
        hint += "; `vastskyctl cluster set --failure-domain disk` lets one host hold several"
    if len(by_domain) < policy.copies > 1:
        what = "storage hosts" if policy.failure_domain is FailureDomain.HOST else "drives"
        needs = f"{policy.described} need {policy.copies} {what}"
        have = f"{len(by_domain)} {'is' if len(by_domain) == 1 else 'are'} available"
    elif not by_domain:
        needs, have = "1 copy needs a disk", "none is available"
    full = _full(by_domain) if policy.failure_domain is FailureDomain.HOST else ""
    return NoSpaceError(f"{needs}; {have}" + (f": {full}" if full else ""), hint=hint)


def _full(by_domain: dict[str, int]) -> str:
    full = sorted(domain for domain, free in by_domain.items() if not free)
    return f"{join_names(full)} {'is' if len(full) == 1 else 'are'} full" if full else ""


def class_note(disk_class: str) -> str:
    """Returns the end of a sentence about missing space, for a volume of this class."""
    return f" (counting only disks of class {disk_class})" if disk_class else ""


def list_names(names: Iterable[str], most: int = 10) -> str:
    """Returns the names in order and without duplicates, as in "a, b and 3 more"."""
    more = len(ordered := sorted(set(names))) - most
    return ", ".join(ordered[:most]) + (f" and {more} more" if more > 0 else "")


def join_names(names: Sequence[str], more: str = "") -> str:
    """Returns "a, b and c". Of a long list it names the first few and counts the rest."""
    rest = len(names) - _NAMES_MAX
    some = [*names[:_NAMES_MAX], *([f"{more}{rest} more"] if rest > 0 else [])]
    return " and ".join(filter(None, (", ".join(some[:-1]), some[-1])))


def _shortage(
    size_bytes: int, spaces: list[FreeSpace], by_domain: dict[str, int], policy: PlacementPolicy
) -> str:
    """Returns what is missing although enough hosts or drives have free space."""
    total_bytes = sum(by_domain.values())
    copy_bytes, each = policy.leg_bytes(size_bytes), f"each {_share(policy)}"
    if sum(min(free, copy_bytes) for free in by_domain.values()) >= copy_bytes * policy.copies:
        pieces = sum(len(space.free) for space in spaces if space.largest_bytes)
        if policy.parity_legs:
            journal = format_size(policy.journal_bytes(min(size_bytes, policy.segment_max_bytes)))
            return (
                f"{format_size(total_bytes)} are free in {pieces} pieces, and each segment also"
                f" needs {policy.journal_copies} copies of a journal of {journal}"
            )
        return (
            f"{format_size(total_bytes)} are free in {pieces} pieces, and each extent needs"
            f" {format_size(policy.overhead_bytes)} more than its data"
        )
    if policy.copies == 1:
        needed = format_above(copy_bytes, total_bytes)
        return f"it needs {needed}, and only {format_size(total_bytes)} are free"
    short = sorted((free, domain) for domain, free in by_domain.items() if free < copy_bytes)
    needed = format_above(copy_bytes, short[-1][0])
    if policy.failure_domain is not FailureDomain.HOST:
        enough = len(by_domain) - len(short)
        drives = len(by_domain)
        return f"{each} needs {needed} on a separate drive, and {enough} of {drives} have it"
    some = [f"{format_size(free)} on {domain}" for free, domain in short if free]
    partly_free = f"there are only {join_names(some, 'too little on ')}" if some else ""
    reasons = " and ".join(filter(None, (_full(by_domain), partly_free)))
    return f"{each} needs {needed} on a separate host, and {reasons}"


def _fits_on_any_sectors(size_bytes: int, spaces: list[FreeSpace], policy: PlacementPolicy) -> bool:
    equal_spaces = [
        dataclasses.replace(
            space, location=msgspec.structs.replace(space.location, sector_bytes=SECTOR_BYTES)
        )
        for space in spaces
    ]
    return find_places(size_bytes, equal_spaces, policy) is not None


def _sector_sizes(groups: list[DiskGroup]) -> str:
    free = [
        f"{format_size(group.free_bytes)} with sectors of {group.sector_bytes} bytes"
        for group in groups
    ]
    return (
        f"all disks of a volume have the same sector size, and the free space is {join_names(free)}"
    )


# --- disk by disk ------------------------------------------------------------------------


def why_taken(space: FreeSpace, extents: Collection[PlacedExtent], sector_bytes: int) -> str:
    """Returns why a disk takes this share of a volume that fits. `extents` are the volume's, on
    disks with sectors of `sector_bytes`."""
    here = sum(extent.disk == space.disk for extent in extents)
    least_bytes = min(extent.length_bytes for extent in extents)
    if here:
        return f"takes {here} of {len(extents)} extents"
    if space.largest_bytes < least_bytes:
        return _too_small(space, least_bytes)
    if space.location.sector_bytes != sector_bytes:
        return (
            f"not needed: its sectors have {space.location.sector_bytes} bytes, and disks with"
            f" sectors of {sector_bytes} bytes have enough space"
        )
    if space.slow:
        return "not needed: it is slow, and others have enough space"
    return "not needed: others have more free space, or are on another node, rack or drive"


def why_not_taken(size_bytes: int, space: FreeSpace, policy: PlacementPolicy) -> str:
    """Returns how much of a volume that does not fit the disk could take."""
    if size_bytes > policy.size_max_bytes:
        return "not considered: the volume exceeds the maximum size"
    size_bytes = align_up(size_bytes)
    least_bytes = smallest_extent(size_bytes, policy)
    if space.largest_bytes < least_bytes:
        return _too_small(space, least_bytes)
    copy_bytes, share = policy.leg_bytes(size_bytes), _share(policy)
    if space.largest_bytes >= copy_bytes:
        return f"has space for a whole {share}; other disks lack it"
    free = format_size(space.free_bytes)
    if space.free_bytes >= copy_bytes:
        return f"has {free} free, in pieces of at most {format_size(space.largest_bytes)}"
    return f"has {free} free, and a {share} needs {format_above(copy_bytes, space.free_bytes)}"


def _too_small(space: FreeSpace, least_bytes: int) -> str:
    if not space.free_bytes:
        return "it is full"
    if space.extents_left <= 0:
        return "its metadata has no space for more extents"
    return (
        f"its largest free range, {format_size(space.largest_bytes)}, is smaller than an extent of"
        f" {format_above(least_bytes, space.largest_bytes)}"
    )
