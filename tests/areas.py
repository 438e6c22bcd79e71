"""A pytest plugin that selects guest tests by area: `--area md,nbd`, or `--changed REVISION` for
the areas of the files that differ from that revision."""

import subprocess
from collections.abc import Iterable
from typing import NamedTuple

import pytest


class Area(NamedTuple):
    """Both fields are lists of words: parts of source paths, and parts of test ids."""

    sources: str
    tests: str

    def has_source(self, path: str) -> bool:
        return any(word in path for word in self.sources.split())

    def has_test(self, test_id: str) -> bool:
        return any(word in test_id for word in self.tests.split())


AREAS = {
    "md": Area(
        "kernel/md/ adapters.py ports/md.py raid1.py array_legs.py scrub resync redundancy.py",
        "kernel[md] /test_scrub_ /test_resync_ /test_own_disk_ /test_matrix_storage_"
        " /test_mixed_kernels_",
    ),
    "caches": Area(
        "caches.py write_cache.py lost_writes.py leg_paths.py head/legs/",
        "kernel[md] kernel[disks] /test_write_back_ /test_own_disk_slow_",
    ),
    "parity": Area(
        "parity kernel/md/ ports/md.py array_legs.py quorum.py layout_changes.py",
        "kernel[parity] /test_parity_",
    ),
    "dm": Area(
        "devicemapper dm_mirror.py layout_changes.py copy_changes.py grow",
        "kernel[dm] /test_mirror_ /test_copies_ /test_growth_",
    ),
    "placement": Area(
        "placement balanc legs/moves.py move_planner.py fill_levels.py marks.py disk_classes.py",
        "/test_placement_",
    ),
    "snapshots": Area(
        "freeze.py kernel/mounts.py"
        " pool snapshot clone volume/export volume/import vastskyd/stream/",
        "kernel[thin] /test_snapshots_ /test_thin_ /test_clones_ /test_exports_ /test_database_"
        " /test_matrix_change_ /test_snapshot_groups_ /test_remedies_pools_",
    ),
    "encryption": Area(
        "crypt.py encryption.py rules/creation.py luks.py key_files.py /keys.py /key.py",
        "kernel[thin] /test_at_rest_",
    ),
    "transports": Area(
        "vastskyd/transports/ vastskyd/services/target.py vastskyd/services/monitor.py"
        " connections.py vastsky-export@ volume_server.py serving.py queue_set",
        "kernel[transports] /test_transports_ /test_serve_ /test_fio_ /test_matrix_network_"
        " /test_durability /test_queue_settings_",
    ),
    "shares": Area(
        "share vastskyd/services/ serving.py volume_serv vastsky-smb@ tickle@ vastsky-nfs@"
        " vastsky-mount@ vastsky-net@ vastsky-address@ vastsky-leases vastsky-trim@"
        " vastsky-guard vastsky-withdraw derived/guards.py"
        " needs.py readiness.py checklists.py standby_checks.py standby_heads.py",
        "/test_share_ /test_shares_ /test_serve_ /test_standby_heads_ /test_recipe_compose_"
        " /test_recipe_nfs_ /test_recipe_postgresql_ /test_stock_services_ /test_groups_lab"
        " /test_absent_volumes_",
    ),
    "groups": Area("groups/ followers.py", "/test_groups_lab /test_recipe_libvirt_"),
    "shared": Area(
        "uses.py use_ hand_over.py",
        "kernel[dm] kernel[transports] /test_shared_volumes_",
    ),
    "objects": Area("object store_ stores.py vastsky-gateway@ vastsky-index@", "/test_objects_"),
    "backups": Area("backup", "/test_backups_ /test_standby_ /test_groups_lab"),
    "csi": Area("vastskyd/drivers/ packaging/csi/", "/test_csi_"),
    "libvirt": Area("vastskyd/drivers/ libvirt", "/test_libvirt_ /test_recipe_libvirt_"),
    "disks": Area(
        "vastskyd/storage/ vastskyd/udev/ rules.d/ guest_disks.py /disk zeroing.py direct_io.py",
        "kernel[disks] /test_matrix_disk_ /test_4kn_ /test_single_ /test_neighbours_"
        " /test_zeroing_ /test_hardware_changes_ /test_failing_disks_ /test_hung_disks_"
        " /test_endangered_data_ /test_bad_sectors_ /test_remedies_sectors_"
        " /test_transient_errors_",
    ),
    "failover": Area(
        "vastskyd/head/ attachment quorum.py kill_writers.py kernel/stacks/ maintenance.py"
        " silences.py",
        "/test_fencing_ /test_fenced_users_"
        " /test_matrix_head_ /test_full_head_ /test_matrix_two_ /test_matrix_maintenance_"
        " /test_pause_table_ /test_overload_ /test_transport_pauses_ /test_remedies_hosts_"
        " /test_silent_heads_lab",
    ),
    "managers": Area(
        "vastskyd/manager/ vastskyd/store/ vastsky-etcd",
        "/test_managers_ /test_readme_managers_ /test_matrix_manager_ /test_site_"
        " /test_replacement_ /test_matrix_only_manager_",
    ),
    "pair": Area(
        "pair takeover.py kernel/fence/ tools/lab/power.py", "/test_pair_lab /test_fence_agents_"
    ),
    "recovery": Area(
        "recover manager/rebuild/ supervisor.py node/managers.py bootstrap.py from_disks",
        "/test_readme_recovery_ /test_readme_reinstallation_ /test_readme_reversions_"
        " /test_readme_recent_reversions_ /test_lost_database_",
    ),
    "reboots": Area(
        "shutdown blocked_volumes.py maintenance.py vastskyd/services/ postinst closing.py"
        " reliance.py",
        "/test_readme_clients_ /test_plain_reboots_ /test_readme_shutdowns_",
    ),
    "tls": Area("vastskyd/peers/ certificate tls.py", "/test_certificates_ /test_encrypted_"),
    "systemd": Area(
        "units/ vastskyd/node/ vastskyd/program.py kernel/call_ shutdown.py local_attach.py",
        "/test_units_ /test_mounts_ /test_monitoring_ /test_cluster_",
    ),
    "stock": Area(
        "tools/lab/stock/ needrestart ufw route_check.py host_state.py", "/test_stock_lab"
    ),
    "alignment": Area(
        "vastskyd/kernel/devicemapper/alignment.py vastskyd/kernel/md/filter_arrays.py",
        "/test_alignment_lab",
    ),
    "platforms": Area("tools/lab/platforms/", "/test_debian_testing_ /test_arm64_"),
    "packages": Area("packaging/ pyproject.toml vastskyd/install/", "tests/packages/"),
    "upgrade": Area("vastskyd/model/ vastskyd/peers/ tools/releases/", "tests/cluster/releases/"),
    "cockpit": Area("cockpit/ vastskyd/dbus/", "/test_cockpit_"),
    "lab": Area("tools/lab/", "tests/lab/ /test_log_searches_"),
    "smoke": Area("vastskyd/ tools/demo/ tools/cluster/", "tests/smoke/"),
}


def areas_of(paths: Iterable[str]) -> set[str]:
    sources = [path for path in paths if not path.startswith(("tests/", "docs/"))]
    return {name for name, area in AREAS.items() if any(map(area.has_source, sources))}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--area", help=f"comma-separated: {', '.join(AREAS)}")
    parser.addoption("--changed", metavar="REVISION", help="the areas changed since then")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    named, revision = config.getoption("area"), config.getoption("changed")
    if named is None and revision is None:
        return
    changed = _changed_files(revision) if revision else []
    names = areas_of(changed) | set(named.split(",") if named else ())
    if unknown := names - AREAS.keys():
        raise pytest.UsageError(f"no area {min(unknown)}; choose from: {', '.join(AREAS)}")
    others = {item for item in items if not (_in_areas(item, names) or item.location[0] in changed)}
    config.hook.pytest_deselected(items=list(others))
    items[:] = [item for item in items if item not in others]


def pytest_sessionfinish(session: pytest.Session, exitstatus: int) -> None:
    if session.config.getoption("changed") and exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
        session.exitstatus = pytest.ExitCode.OK


def _in_areas(item: pytest.Item, names: Iterable[str]) -> bool:
    return any(AREAS[name].has_test(item.nodeid) for name in names)


def _changed_files(revision: str) -> list[str]:
    found = []
    for words in (
        ["diff", "--name-only", revision, "--"],
        ["ls-files", "-o", "--exclude-standard"],
    ):
        done = subprocess.run(["git", *words], capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise pytest.UsageError(f"--changed {revision}: {done.stderr.strip()}")
        found += done.stdout.splitlines()
    return found
