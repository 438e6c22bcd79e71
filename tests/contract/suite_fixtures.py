"""Distributes the contract tests among guests."""

# By area, then by guest: each guest has one CPU, and they should finish at about the same time.
SUITES = {
    "md": (
        "contract/test_md.py contract/test_md_held_io.py contract/test_md_recent_writes.py",
        "contract/test_flushes.py contract/test_md_resize.py contract/test_md_bad_blocks.py"
        " contract/test_md_portable.py contract/test_md_assembly.py"
        " contract/test_md_plain_start.py contract/test_md_slots.py",
    ),
    "parity": ("contract/test_md_parity.py", "contract/test_md_windows.py"),
    "dm": (
        "contract/test_dm.py contract/test_dm_taken.py contract/test_links.py"
        " contract/test_wrecks.py",
        "contract/test_mirror.py contract/test_copying.py contract/test_alignment.py",
        "contract/test_adapters.py contract/test_adapter_devices.py contract/test_gates.py",
    ),
    "thin": (
        "contract/test_thin_pools.py",
        "contract/test_full_pools.py contract/test_crypt.py",
        "contract/test_frozen_volumes.py contract/test_discards.py contract/test_pool_reserve.py",
    ),
    "transports": (
        "contract/test_nbd.py contract/test_exports.py transports/test_systemd_lab.py"
        " contract/test_use_servers.py",
        "contract/test_kernel_targets.py contract/test_served_volumes.py contract/test_needs.py"
        " contract/test_slow_disk.py contract/test_late_writes.py",
    ),
    "disks": (
        "contract/test_disks.py contract/test_smart.py contract/test_write_cache.py",
        "contract/test_udev.py",
    ),
}
