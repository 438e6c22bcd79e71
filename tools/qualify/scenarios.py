"""The guest tests of every release run. Paths are relative to tests/cluster/.

An entry names a file or a function. A suffix `[ID]` selects only that case.
"""

FEATURES = {
    "Synchronous replication": [
        "../smoke/test_smoke_lab.py",
        "apart/test_parity_lab.py::test_head_with_a_leg_and_a_journal_copy_loses_power",
        "apart/test_fencing_lab.py",
        "apart/test_fenced_users_lab.py",
        "apart/test_silent_heads_lab.py::test_false_alarms_move_nothing",
        "apart/test_silent_heads_lab.py::test_head_that_is_cut_off_for_5_s_loses_no_write[0]",
        "apart/test_own_disk_errors_lab.py",
    ],
    "Online growth, snapshots, clones and thin provisioning": [
        "test_matrix_change_lab.py::test_head_power_cut_during_snapshot",
        "test_matrix_change_lab.py::test_head_power_cut_during_growth",
        "test_matrix_change_lab.py::test_head_power_cut_during_clone",
        "apart/test_site_lab.py",
    ],
    "Shared volumes": [
        "apart/test_shared_volumes_lab.py::test_two_hosts_write_while_the_head_moves_and_is_killed",
        "apart/test_alignment_lab.py",
        "apart/test_libvirt_lab.py",
        "apart/test_csi_lab.py",
        "apart/test_csi_shares_lab.py::test_two_nodes_write_to_a_claim_while_its_head_loses_power",
    ],
    "TLS by default": [
        "../smoke/test_smoke_lab.py",
        "deviating/test_transports_lab.py::test_volumes_outlast_the_loss_of_a_storage_host",
        "apart/test_site_lab.py",
    ],
    "backups": ["apart/test_site_lab.py", "alone/test_standby_lab.py"],
    "NFS and SMB shares": [
        "test_shares_lab.py::test_writes_and_locks_survive_a_power_cut_and_the_way_back",
        "test_share_followers_lab.py",
        "apart/test_share_addresses_lab.py",
        "apart/test_share_partition_lab.py",
        "apart/test_objects_lab.py::test_one_command_gives_a_store_with_tls",
        "apart/test_objects_lab.py::test_a_second_set_is_used_without_a_restart",
        "apart/test_objects_lab.py::test_a_sets_head_loses_power",
        "apart/test_objects_lab.py::test_the_head_of_the_index_loses_power",
        "apart/test_serve_luns_lab.py",
    ],
    "Scrubbing, SMART monitoring, disk classes and rebalancing": [
        "test_scrub_lab.py::test_of_three_copies_the_majority_is_right",
        "apart/test_bad_sectors_lab.py::test_a_flood_of_errors_hides_no_bad_sector",
        "alone/test_failing_disks_lab.py",
        "alone/test_placement_lab.py",
    ],
    "A command line with JSON output, a D-Bus API, a web console and Prometheus metrics": [
        "test_cockpit_lab.py::test_all_interfaces_report_a_lost_host"
    ],
}
"""For each line of the README's feature list: scenarios with a fault and a verifying writer."""

RPM = "../packages/test_rpm_lab.py"

PROCEDURES = [
    "alone/test_fence_agents_lab.py",
    "apart/test_absent_volumes_lab.py",
    "apart/test_groups_lab.py",
    "apart/test_pair_lab.py",
    "apart/test_readme_clients_lab.py",
    "apart/test_readme_managers_lab.py",
    "apart/test_readme_recent_reversions_lab.py[head-30]",
    "apart/test_readme_recent_reversions_lab.py[storage-30]",
    "apart/test_readme_recovery_lab.py",
    "apart/test_readme_reinstallation_lab.py",
    "apart/test_readme_reversions_lab.py",
    "apart/test_readme_shutdowns_lab.py",
    "apart/test_recipe_compose_lab.py",
    "apart/test_recipe_libvirt_lab.py",
    "apart/test_recipe_nfs_lab.py",
    "apart/test_recipe_postgresql_lab.py",
    "apart/test_serve_owners_lab.py::test_a_service_with_other_ids_moves_and_fails_over",
    "apart/test_stock_services_lab.py[docker]",
    "apart/test_stock_services_lab.py[web]",
    "apart/test_stock_services_life_lab.py",
    "releases/test_offline_upgrade_lab.py[one-three-managers]",
]
"""The guide's procedures, most of them on the README's cluster."""

MIXED_KERNELS = "apart/test_mixed_kernels_lab.py"
STOCK_SERVER = "apart/test_stock_lab.py"
PLATFORMS = ["apart/test_debian_testing_lab.py", "apart/test_arm64_lab.py"]
FULL_HEAD = "apart/test_full_head_lab.py"
