"""Mutants of durability: flushes, the write-intent bitmap and the metadata slots."""

from tools.mutants.mutant import Mutant, mutant

_COMMANDS = "vastskyd/transports/nbd/qmp_commands.py"
_NETLINK = "vastskyd/transports/nbd/netlink.py"
_NBD = "vastskyd/transports/nbd/initiator.py"
_DIRECT = "vastskyd/kernel/direct_io.py"
_SQLITE = "vastskyd/store/sqlite.py"
_IDENTITY = "vastskyd/store/identity_file.py"
_MD = "vastskyd/kernel/md/arrays.py"
_ACTIONS = "vastskyd/head/planning/actions.py"
_SLOTS = "vastskyd/model/ondisk/disk_metadata_slots.py"
_CODEC = "vastskyd/model/ondisk/disk_metadata_codec.py"

_ORDER = "tests/kernel/test_direct_io.py"
_FLUSHES = "tests/udev/test_flushes.py"
_SERVED = "tests/transports/test_flushes.py::test_acknowledged_write_is_durable"
_NBD_TESTS = "tests/transports/test_nbd_netlink.py"
_MDADM = "tests/kernel/test_md_commands.py"
_STORE = "tests/store/test_sqlite.py"
_DURABLE = "tests/store/test_durable.py"
_TWO = "tests/model/test_disk_metadata_slots.py"
_RETURNS = "tests/sim/test_returning_legs.py"
_REAL = "tests/contract/test_on_real_kernel.py::test_on_a_real_kernel"
_CACHE = '"cache": {"direct": True, "no-flush": False},'
_NO_CACHE = '"cache": {"direct": True, "no-flush": True},'


def _on_real_kernel(
    name: str, off: str, file: str, changes: tuple[tuple[str, str], ...], narrow: str
) -> Mutant:
    return Mutant(name, off, file, changes, (_REAL,), lab=True, narrow=narrow)


_BITMAP = (
    "                *bitmap.options(size_bytes),\n",
    '                "--bitmap=none",\n',
)
_FLAGS = ('struct.pack("=Q", connection.server_flags)', 'struct.pack("=Q", 1)')

MUTANTS = (
    mutant(
        "swap-through-own-server",
        "a head swaps through its own export server",
        "vastskyd/storage/flush_profile.py",
        (" and not block.below_swap", ""),
        "tests/sim/test_slow_flushes.py::test_swap_on_a_volume_maps_own_legs_directly",
    ),
    mutant(
        "direct-leg-blocks-its-export",
        "a leg that had stayed direct is never rebuilt",
        "vastskyd/head/planning/layouts/array_legs.py",
        ("if awaits_rebuild and", "if False and"),
        "tests/sim/test_slow_flushes.py"
        "::test_leg_that_had_stayed_direct_is_rebuilt_through_the_export_server",
    ),
    mutant(
        "source-deleted-with-failed-clone",
        "a deleted volume is wiped although its clone has failed",
        "vastskyd/manager/rules/pools/clones.py",
        ("if volume.deleting:", "if False:"),
        "tests/sim/test_thin_clones.py::test_deleted_source_is_kept_if_its_clone_fails",
    ),
    mutant(
        "parity-cache-restored",
        "a disk's cache is enabled when a head maps its parity leg again",
        "vastskyd/storage/write_caches.py",
        ("parity | self._restored", "self._restored"),
        "tests/sim/test_slow_flushes.py::test_cache_stays_off_below_parity",
    ),
    mutant(
        "foreign-cache-restored",
        "a cache that the administrator has disabled is enabled",
        "vastskyd/udev/write_cache.py",
        (
            "    if is_on is False or (is_on is None and _is_through(disk)):\n"
            "        return True\n",
            "    is_on = True\n",
        ),
        "tests/udev/test_write_cache.py",
    ),
    mutant(
        "cache-flags-stay",
        "dm-crypt and thin pools drop the flushes for the legs of a new layout",
        "vastskyd/kernel/devicemapper/active_table.py",
        ('modes == ["write through", "write back"]', "False"),
        "tests/kernel/test_flush_flags.py",
    ),
    mutant(
        "partition-mapped-directly",
        "md ignores the failed flushes of a head's own partition",
        "vastskyd/storage/flush_profile.py",
        ("needs_export = block.partition or ", "needs_export = "),
        "tests/sim/test_slow_flushes.py::test_own_disk_keeps_its_cache_and_loses_no_write",
    ),
    mutant(
        "aio-without-requests",
        "an export falls back to the thread pool, where QEMU 10.0 skips flushes",
        "vastskyd/transports/nbd/target.py",
        (" or not has_aio", ""),
        "tests/transports/test_durability.py::test_write_is_durable_on_a_host_without_aio_requests",
    ),
    # --- iSCSI and NVMe ---------------------------------------------------------------------
    mutant(
        "target-write-cache-stays",
        "the kernel's target answers writes that are still in the disk's cache",
        "vastskyd/storage/write_caches.py",
        (
            "                await self._turn_off(enrolled)\n",
            "                pass\n",
        ),
        "tests/sim/test_transports.py::test_acknowledged_write_survives_a_targets_power_loss",
    ),
    mutant(
        "transport-all-legs-at-once",
        "a volume in use changes the transport of all of its legs at the same time",
        "vastskyd/manager/rules/legs/transport_changes.py",
        ("    return frozenset(free[:1])\n", "    return late\n"),
        "tests/sim/test_transports.py::test_one_leg_at_a_time_changes_its_transport",
    ),
    # --- connections -----------------------------------------------------------------------
    mutant(
        "paths-old-ones-do-not-end",
        "a write is sent again while its first try may still reach the disk",
        "vastskyd/head/legs/connections.py",
        ("= await self._end_paths(action)\n", '= "", ""\n'),
        "tests/sim/test_late_writes.py::test_a_write_is_not_overtaken_by_its_first_try",
    ),
    mutant(
        "revived-session-not-drained",
        "a write of a session that iscsid has revived lands after the next login",
        "vastskyd/head/legs/connections.py",
        ("await self._remove_sessions(action)", "pass"),
        "tests/head/test_logins.py::test_session_that_iscsid_revives_is_drained_again",
    ),
    mutant(
        "overtaken-login-continues",
        "a queued login relies on a drain from before the leg's last connection",
        "vastskyd/head/legs/connections.py",
        ("attempt.is_overtaken = True", "pass"),
        "tests/head/test_logins.py::test_attempt_that_a_late_login_overtakes_starts_again",
    ),
    mutant(
        "late-login-of-an-earlier-turn",
        "a queued login ignores an older NVMe controller that has connected after its drain",
        "vastskyd/head/legs/connections.py",
        ("attempt.replaces = live", "pass"),
        "tests/head/test_logins.py::test_late_login_of_an_earlier_turn_overtakes_too",
    ),
    mutant(
        "paths-any-connection-will-do",
        "a leg takes a connection that is as old as the one that died",
        "vastskyd/head/planning/leg_paths.py",
        ("path.name.network >= 0 and path.name.turn > last]", "path.name.network >= 0]"),
        "tests/head/test_leg_paths.py",
    ),
    mutant(
        "paths-end-before-the-disk-is-done",
        "a connection counts as ended while the disk still holds writes of it",
        "vastskyd/transports/nbd/target.py",
        (
            "                await _cut(qmp, head, extent, END_PATHS_S, export)\n",
            "                return\n",
        ),
        "tests/transports/test_end_paths.py",
    ),
    mutant(
        "paths-end-without-the-event",
        "an export counts as removed although QEMU has not said so",
        "vastskyd/transports/nbd/qmp.py",
        ("        return self._deleted == export_id\n", "        return True\n"),
        "tests/transports/test_end_paths.py",
    ),
    mutant(
        "exports-listing-outlives-an-error",
        "an interrupted change leaves a device open for good",
        "vastskyd/transports/nbd/target.py",
        (".pop(head, None)\n        yield\n", ".get(head)\n        yield\n"),
        "tests/transports/test_target.py::test_interrupted_removal_is_completed",
    ),
    mutant(
        "index-flush-error-ignored",
        "a new index is published although it could not be flushed",
        "vastskyd/objects/cluster/index.py",
        (".syncfs(descriptor):", ".syncfs(descriptor) > 0:"),
        "tests/test_coreutils.py::test_a_failed_flush_of_a_new_index_is_reported",
    ),
    mutant(
        "threads-in-old-qemu",
        "QEMU 7.2 gets I/O threads, and aborts when a connection is closed",
        "vastskyd/transports/nbd/io_threads.py",
        ("    return major_version(version) >= _FIRST_SAFE_MAJOR\n", "    return True\n"),
        "tests/transports/test_io_threads.py::test_only_known_good_versions_get_threads",
    ),
    mutant(
        "hung-disk-stalls-all-exports",
        "exports are changed while a disk hangs, which stalls the server's other exports",
        "vastskyd/transports/nbd/target.py",
        ("    if draining and await _has_graph_lock(qmp):\n", "    if False:\n"),
        "tests/transports/test_hung_disk.py",
    ),
    # --- order -----------------------------------------------------------------------------
    mutant(
        "order-late-writes-come-last",
        "a killed vastskyd's pending write may overwrite its successor's",
        _DIRECT,
        ("        lock_exclusive(fd, offset_bytes, length)\n", ""),
        f"{_ORDER}::test_an_earlier_write_is_waited_for[write]",
    ),
    mutant(
        "order-late-zeros-come-last",
        "a killed vastskyd's wipe may zero what was written after the next one's wipe",
        _DIRECT,
        ("        lock_exclusive(fd, offset_bytes, length_bytes)\n", ""),
        f"{_ORDER}::test_an_earlier_write_is_waited_for[zero]",
    ),
    mutant(
        "order-late-writes-are-not-read",
        "disk metadata is read while a killed vastskyd's write is in flight",
        "vastskyd/udev/discovery.py",
        ("SLOT_BYTES, settled=True)", "SLOT_BYTES)"),
        f"{_ORDER}::test_slot_reads_wait_for_pending_writes",
    ),
    # --- flushes ---------------------------------------------------------------------------
    mutant(
        "flush-only-when-asked",
        "an export server acknowledges writes that are still in the disk's cache",
        _COMMANDS,
        ('"writethrough": not write_back', '"writethrough": False'),
        _SERVED,
    ),
    mutant(
        "flush-export",
        "the export server drops the heads' flushes",
        _COMMANDS,
        (f'"aio": AIO,\n            {_CACHE}', f'"aio": AIO,\n            {_NO_CACHE}'),
        _SERVED,
    ),
    Mutant(
        "fua-in-thread-pool",
        "QEMU 10.0 acknowledges writes to shared volumes and clones without a flush",
        _COMMANDS,
        (("node | without_fua |", "node |"),),
        ("tests/transports/test_durability.py::test_acknowledged_write_is_durable",),
        lab=True,
    ),
    mutant(
        "flush-nbd-flags",
        "the kernel is not told that the server takes flushes",
        _NETLINK,
        _FLAGS,
        f"{_NBD_TESTS}::test_connect_passes_on_what_the_server_offers",
    ),
    mutant(
        "flush-nbd-hand-over",
        "the server's flags are not passed from the handshake to the kernel",
        _NBD,
        ("server_flags=negotiated.flags,", "server_flags=negotiated.flags & ~4,"),
        f"{_NBD_TESTS}::test_a_connection_is_handed_over_with_all_that_was_negotiated",
    ),
    Mutant(
        "flush-description",
        "disk metadata is not flushed",
        _DIRECT,
        (
            ("os.O_WRONLY | os.O_DIRECT | os.O_DSYNC", "os.O_WRONLY | os.O_DIRECT"),
            (
                "offset_bytes + done)\n        os.fsync(fd)",
                "offset_bytes + done)\n        os.fstat(fd)",
            ),
        ),
        (f"{_FLUSHES}::test_disk_metadata_is_flushed",),
    ),
    mutant(
        "flush-wipe",
        "a wipe is not flushed",
        _DIRECT,
        (
            "zero_open(fd, offset_bytes, length_bytes)\n        os.fsync(fd)",
            "zero_open(fd, offset_bytes, length_bytes)",
        ),
        f"{_FLUSHES}::test_zeros_are_flushed",
    ),
    mutant(
        "flush-erased-signatures",
        "signatures are erased in the disk's cache only",
        "vastskyd/udev/discovery.py",
        ("end - offset)\n        os.fsync(fd)", "end - offset)"),
        f"{_FLUSHES}::test_erased_signatures_are_flushed",
    ),
    mutant(
        "flush-store",
        "the manager's records are written without fsync",
        _SQLITE,
        ('"PRAGMA synchronous = FULL"', '"PRAGMA synchronous = OFF"'),
        f"{_STORE}::test_durability_pragmas_are_set",
        f"{_DURABLE}::test_each_commit_is_flushed_before_it_returns",
    ),
    mutant(
        "flush-store-normal",
        "the manager's last commits are lost in a power failure",
        _SQLITE,
        ('"PRAGMA synchronous = FULL"', '"PRAGMA synchronous = NORMAL"'),
        f"{_DURABLE}::test_each_commit_is_flushed_before_it_returns",
    ),
    mutant(
        "flush-store-name",
        "the name of a new database is not durable",
        _SQLITE,
        ("        sync_directory(path.parent)\n", ""),
        f"{_DURABLE}::test_the_name_of_a_new_database_is_synced",
    ),
    mutant(
        "flush-identity",
        "a host's identity replaces the old one before it is written",
        _IDENTITY,
        ("            os.fsync(file.fileno())\n", ""),
        f"{_DURABLE}::test_an_identity_is_synced_before_it_replaces_the_old_one",
    ),
    _on_real_kernel(
        "flush-nbd-flags-real",
        "the kernel is not told that the server takes flushes",
        _NETLINK,
        (_FLAGS,),
        "contract/test_flushes.py",
    ),
    # --- the bitmap ------------------------------------------------------------------------
    mutant(
        "bitmap-none",
        "an array is created without a write-intent bitmap",
        _MD,
        _BITMAP,
        f"{_MDADM}::test_a_new_array_has_a_bitmap_and_nobody_writes_to_it_yet",
    ),
    mutant(
        "bitmap-whole-copy",
        "a returning leg is added as a new one, and copied whole",
        _ACTIONS,
        ("fresh = not await former_members(kernel, uuid, (self.leg,))", "fresh = True"),
        f"{_RETURNS}::test_returning_leg_gets_only_the_missed_writes",
    ),
    mutant(
        "bitmap-whole-copy-by-md",
        "mdadm is told to add what could be added again by the bitmap",
        _MD,
        ("        if not fresh and", "        if not leg and"),
        f"{_MDADM}::test_a_returning_leg_is_added_by_its_bitmap",
    ),
    mutant(
        "bitmap-for-a-new-leg",
        "a leg of another history is filled by this array's bitmap",
        _MD,
        ("        if not fresh and", "        if leg and"),
        f"{_MDADM}::test_a_new_leg_is_never_added_by_a_bitmap",
    ),
    mutant(
        "bitmap-no-resync-seen",
        "a rebuilding leg counts as in sync",
        "vastskyd/kernel/md/attributes.py",
        (
            'if slot == "none" else MemberState.RECOVERING',
            'if slot == "none" else MemberState.IN_SYNC',
        ),
        "tests/kernel/test_pages.py::test_md_member_states",
    ),
    mutant(
        "bitmap-no-resync-said",
        "a rebuilding leg is reported as active",
        "vastskyd/head/planning/layouts/array_legs.py",
        ("    if state is not MemberState.IN_SYNC:\n", "    if state is None:\n"),
        f"{_RETURNS}::test_a_leg_is_in_the_set_once_it_has_everything",
    ),
    mutant(
        "bitmap-stale-by-force",
        "a forced assembly accepts stale legs",
        _MD,
        ('"--assemble", f"--uuid', '"--assemble", "--force", f"--uuid'),
        f"{_MDADM}::test_an_array_is_assembled_from_vetted_legs_and_never_by_force",
    ),
    mutant(
        "bitmap-resync-not-awaited",
        "an array is called writable before its pending resync has begun",
        _MD,
        ("if not attributes.resync_pending(directory):", "if directory:"),
        f"{_MDADM}::test_an_array_is_writable_once_its_pending_resync_has_begun",
    ),
    mutant(
        "bitmap-writable-at-once",
        "an array is written to before its pending resync has begun",
        _MD,
        (
            '["--assemble", f"--uuid={mdadm.uuid(uuid)}", "--readonly",',
            '["--assemble", f"--uuid={mdadm.uuid(uuid)}",',
        ),
        f"{_MDADM}::test_an_array_is_assembled_from_vetted_legs_and_never_by_force",
    ),
    _on_real_kernel(
        "bitmap-none-real",
        "an array is created without a write-intent bitmap",
        _MD,
        (_BITMAP,),
        "contract/test_md.py::test_returning_leg_is_added_back",
    ),
    _on_real_kernel(
        "bitmap-whole-copy-real",
        "mdadm is told to add what could be added again by the bitmap",
        _MD,
        (("        if not fresh and", "        if not leg and"),),
        "contract/test_md.py::test_returning_leg_is_added_back",
    ),
    _on_real_kernel(
        "bitmap-for-a-new-leg-real",
        "a leg of another history is filled by this array's bitmap",
        _MD,
        (("        if not fresh and", "        if leg and"),),
        "contract/test_md.py::test_a_fresh_leg_is_copied_whole",
    ),
    # --- the two slots ---------------------------------------------------------------------
    mutant(
        "slots-always-the-same",
        "the current metadata slot is overwritten",
        _SLOTS,
        ("(found.slot + 1) % len(SLOT_OFFSETS_BYTES)", "found.slot"),
        f"{_TWO}::test_a_write_torn_at_every_block",
        f"{_TWO}::test_last_write_wins",
    ),
    mutant(
        "slots-generation-ignored",
        "the first intact slot is used even if it is older",
        _SLOTS,
        ("max(whole, key=lambda current: current.generation)", "whole[0]"),
        f"{_TWO}::test_a_write_torn_at_every_block",
        f"{_TWO}::test_last_write_wins",
    ),
    mutant(
        "slots-generation-stands",
        "the metadata generation is not incremented",
        _SLOTS,
        ("len(SLOT_OFFSETS_BYTES), found.generation + 1)", "len(SLOT_OFFSETS_BYTES), 1)"),
        f"{_TWO}::test_last_write_wins",
    ),
    mutant(
        "iscsi-session-not-drained",
        "a head reconnects while the target still has its old session",
        "vastskyd/transports/kernel_target.py",
        ("if is_ready and self._setup.is_unused(extent, epoch):", "if is_ready:"),
        "tests/transports/test_iscsi_sessions.py::test_only_an_unused_target_is_not_replaced",
    ),
    mutant(
        "unencrypted-legs-overlooked",
        "the permission is withdrawn while a volume uses iSCSI",
        "vastskyd/manager/commands/transports.py",
        ("    if names:", "    if False:"),
        "tests/sim/test_transports.py::test_permission_lasts_while_a_leg_is_unencrypted",
    ),
    mutant(
        "login-after-undrained-writes",
        "a write of an aborted iSCSI session can overtake those of the next one",
        "vastskyd/transports/iscsi/initiator.py",
        ("if may_write:", "if False:"),
        "tests/transports/test_iscsi_sessions.py"
        "::test_no_login_follows_writes_that_were_not_drained",
    ),
    mutant(
        "iscsi-requests-not-aborted",
        "a logout waits for the requests of a hung disk",
        "vastskyd/transports/iscsi/initiator.py",
        ("if is_in_use(session.disk):", "if False:"),
        "tests/transports/test_iscsi_sessions.py::test_logout_does_not_wait_for_a_hung_disk",
    ),
    mutant(
        "slots-checksum-ignored",
        "torn disk metadata is accepted",
        _CODEC,
        ("slot[HEADER_BYTES:end]) != checksum:", 'slot[HEADER_BYTES:end]) == b"":'),
        f"{_TWO}::test_damaged_slot_is_reported_and_repaired_by_the_next_write",
    ),
    mutant(
        "slots-checksum-of-the-body-only",
        "a damaged header is accepted",
        _CODEC,
        ("blake2b(fields + rest,", "blake2b(rest,"),
        "tests/model/test_disk_metadata_codec.py::test_every_bit_of_the_header_counts",
    ),
    mutant(
        "slots-later-format-passed-over",
        "the older slot is used if the newer one has an unknown format",
        _SLOTS,
        (
            "return NeedsUpgrade(error.message, error.generation)",
            "continue",
        ),
        f"{_TWO}::test_newer_format_does_not_fall_back_to_older_metadata",
    ),
)
