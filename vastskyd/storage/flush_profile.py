"""Decides whether a disk keeps its write cache below its own head."""

from vastskyd.model.cluster.flushes import FlushProfile
from vastskyd.ports.disks import BlockDevice


def flush_profile(measured: FlushProfile, block: BlockDevice, is_fixed: bool) -> FlushProfile:
    """Returns the profile to report. `is_fixed`: the cache could not be disabled.

    The kernel merges the flushes of durable writes only without FUA (block/blk-flush.c). Disabling
    a partition's cache would also slow down the other users of its disk. Swap must not wait for a
    local export server, which needs memory to complete a write.
    """
    slow = measured.slow and block.has_cache
    needs_export = block.partition or (slow and not (block.fua or block.file))
    keeps_cache = needs_export and block.has_cache and not block.below_swap
    return FlushProfile(
        latency_us=measured.latency_us,
        slow=slow,
        keeps_cache=keeps_cache,
        is_fixed=is_fixed and not block.file,
    )
