"""Guest disks stay hidden and keep their sectors, and requests of drivers can be repeated."""

from tools.mutants.mutant import mutant

_GUESTS = "tests/sim/test_guest_disks.py"
_CLONES = "tests/sim/test_larger_clones.py"
_VOLUMES = "vastskyd/manager/commands/volumes.py"

MUTANTS = (
    mutant(
        "detach-ignores-its-host",
        "a late detach on one host takes the volume from the next",
        _VOLUMES,
        ("if attachment is None or attachment.head != head:", "if attachment is None:"),
        "tests/sim/test_detach_from.py::test_late_detach_leaves_the_next_head_alone",
    ),
    mutant(
        "guest-disk-on-large-sectors",
        "a guest disk is placed on disks with 4096-byte sectors",
        _VOLUMES,
        ("policy, sector_bytes=SECTOR_BYTES", "policy, sector_bytes=0"),
        f"{_GUESTS}::test_guest_disk_uses_only_512_byte_sectors[thick]",
    ),
    mutant(
        "guest-disk-restored-visible",
        "a restored guest disk is probed by its head",
        "vastskyd/manager/features/backups/restores.py",
        ("values_of(original, BACKED_UP),", "{},"),
        f"{_GUESTS}::test_backup_restores_a_guest_disk",
    ),
    mutant(
        "guest-device-changes-its-uuid",
        "a device in use cannot change after a database rebuild has lost its setting",
        "vastskyd/head/planning/pools.py",
        ("(seen or spec).for_guest", "spec.for_guest"),
        f"{_GUESTS}::test_database_rebuild[omitted]",
    ),
    mutant(
        "clone-deleted-by-a-restart",
        "a thin clone that needs more space is deleted while hosts reconnect to the manager",
        "vastskyd/manager/rules/pools/clones.py",
        ("if awaits_storage_host(context):", "if False:"),
        "tests/sim/test_thin_clones.py::test_clone_is_not_deleted_while_a_storage_host_reconnects",
    ),
    mutant(
        "clone-grows-while-it-is-copied",
        "a clone's size changes while its contents are in its source's pool",
        "vastskyd/manager/rules/pools/growth.py",
        ("volume.queued_bytes and source_of(context, volume) is None", "volume.queued_bytes"),
        f"{_CLONES}::test_growth_waits_for_the_copy_of_a_clone[thin]",
    ),
)
