"""A served unit's data is on its volume, and survives moves, refusals and changes of owners."""

from tools.mutants.mutant import mutant

_SERVED = "vastskyd/services"
_UNITS = "tests/stories/test_units.py"
_HOLDERS = "tests/stories/test_holders.py"
_OWNERS = "tests/services/test_owners.py"
_PATHS = "tests/services/test_mount_points.py"
_COMMANDS = "vastskyd/manager/commands"
_PAUSED = "tests/sim/test_paused_services.py"

MUTANTS = (
    mutant(
        "service-mounts-are-private",
        "a service behind a unit's bind mount writes to the head's own disk",
        f"{_SERVED}/steps/units.bash",
        ("has_setting 'ProtectSystem=strict|", "has_setting 'ProtectSystem=[a-z]+|"),
        f"{_UNITS}::test_data_behind_a_units_bind_mount_moves_and_fails_over",
    ),
    mutant(
        "service-runs-on-hidden-files",
        "a unit that has started before the mount keeps using the head's own files",
        f"{_SERVED}/steps/units.bash",
        ('[[ -f $path ]] || stop_unbound "$1"', ":"),
        f"{_UNITS}::test_a_unit_that_starts_just_before_the_mount_is_restarted",
    ),
    mutant(
        "service-keeps-its-socket",
        "a client starts the service on its former head, without the volume",
        f"{_SERVED}/units/triggers.py",
        ('if each.endswith(".socket")', "if False"),
        f"{_UNITS}::test_a_socket_stops_and_starts_with_its_unit",
    ),
    mutant(
        "service-ends-with-a-refused-move",
        "a file system that a bind mount holds is checked, and never mounted again",
        f"{_SERVED}/steps/file_system.bash",
        ("if is_in_use; then", "if false; then"),
        f"{_HOLDERS}::test_the_service_runs_after_a_refused_move[bind]",
    ),
    mutant(
        "service-owners-are-not-mapped",
        "after a move, the files of a service belong to another account",
        f"{_SERVED}/owners.py",
        ("        if any(maps):", "        if False:"),
        f"{_OWNERS}::test_another_head_shows_its_own_ids_and_changes_no_file[ext4]",
    ),
    mutant(
        "service-owners-stay-half-changed",
        "a service starts on files whose owners an earlier release has only partly changed",
        f"{_SERVED}/owners.py",
        ("    _check_finished(top, fields, is_recorded=record is not None)\n", ""),
        f"{_OWNERS}::test_an_unfinished_change_is_refused_until_it_is_repaired[marked]",
    ),
    mutant(
        "service-owners-leave-the-volume",
        "root gives away a directory that is mounted over the volume",
        f"{_SERVED}/owners.py",
        ("        _check_mount(top, point, file_system)\n", ""),
        f"{_PATHS}::test_only_the_volume_gets_the_owner[mount]",
    ),
    mutant(
        "service-mount-point-is-not-pinned",
        "the account that owns a mount point's parent redirects root's mount with a link",
        f"{_SERVED}/steps/mount.bash",
        ("in_open_root pin_mount_point", "true"),
        f"{_PATHS}::test_a_mount_point_that_is_replaced_after_the_checks_is_not_used[mkdir]",
    ),
    mutant(
        "service-parent-is-writable",
        "a volume is mounted at a path that another account can redirect",
        f"{_SERVED}/steps/mount.bash",
        ("|| check_parents", "|| true"),
        f"{_PATHS}::test_the_step_refuses_a_parent_that_others_can_modify",
    ),
    mutant(
        "service-pause-allows-move",
        "a move leaves a paused service down",
        f"{_COMMANDS}/moves.py",
        ("check_not_paused(context, volume)", "pass"),
        f"{_PAUSED}::test_requests_that_would_stop_its_units_are_refused",
    ),
    mutant(
        "service-pause-allows-maintenance",
        "maintenance leaves a paused service down",
        f"{_COMMANDS}/maintenance.py",
        ("check_not_paused(context, volume)", "pass"),
        f"{_PAUSED}::test_requests_that_would_stop_its_units_are_refused",
    ),
    mutant(
        "service-pause-allows-replacement",
        "the replacement of its head leaves a paused service down",
        f"{_COMMANDS}/replacement.py",
        ("check_not_paused(context, volume)", "pass"),
        f"{_PAUSED}::test_requests_that_would_stop_its_units_are_refused",
    ),
    mutant(
        "service-pause-allows-failover",
        "the failover of a live head leaves a paused service down",
        f"{_COMMANDS}/volumes.py",
        ("check_not_paused(context, volume)", "pass"),
        f"{_PAUSED}::test_requests_that_would_stop_its_units_are_refused",
    ),
    mutant(
        "service-pause-allows-remount",
        "new settings stop the units of a paused service",
        f"{_COMMANDS}/mounts.py",
        ("_apart_from_units(volume.serving) != _apart_from_units(serving)", "False"),
        f"{_PAUSED}::test_requests_that_would_stop_its_units_are_refused",
    ),
    mutant(
        "service-pause-ignores-followers",
        "a follower's new mount stops the units of a paused service",
        "vastskyd/manager/state/services.py",
        ("main_of(context.records, volume) or volume", "volume"),
        f"{_PAUSED}::test_a_follower_can_be_mounted_but_not_unmounted",
    ),
    mutant(
        "service-pauses-while-moving",
        "a pause during a planned move leaves the service down",
        f"{_COMMANDS}/mounts.py",
        ("request.paused and _has_planned_move(context, volume)", "False"),
        f"{_PAUSED}::test_it_cannot_be_paused_during_a_planned_move",
    ),
    mutant(
        "service-probe-kills-a-shutdown",
        "the probe kills a database that is shutting down cleanly",
        f"{_SERVED}/units/probe.py",
        (" if _is_active(unit) else 0", ""),
        "tests/stories/test_from_pacemaker.py::test_the_monitor_spares_a_slow_shutdown",
    ),
    mutant(
        "service-job-survives-fencing",
        "a timer's job keeps running on a fenced head",
        f"{_SERVED}/target.py",
        ("await triggers.kill_jobs(volume.serving.units, self.systemd)", "pass"),
        "tests/services/test_served.py::test_fencing_kills_the_job_of_a_timer",
    ),
)
