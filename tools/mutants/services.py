"""A served unit's data is on its volume, and survives moves, refusals and changes of owners."""

from tools.mutants.mutant import mutant

_SERVED = "vastskyd/services"
_UNITS = "tests/stories/test_units.py"
_HOLDERS = "tests/stories/test_holders.py"
_OWNERS = "tests/services/test_owners.py"
_PATHS = "tests/services/test_mount_points.py"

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
        ('[[ -f $path ]] || stop_unbound "$unit"', ":"),
        f"{_UNITS}::test_a_unit_that_starts_just_before_the_mount_is_restarted",
    ),
    mutant(
        "service-keeps-its-socket",
        "a client starts the service on its former head, without the volume",
        f"{_SERVED}/units/sockets.py",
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
        "service-owners-are-merged",
        "a move gives the files of two accounts the same owner",
        f"{_SERVED}/owners.py",
        ("for new in moves.values() if new in used}", "for new in moves.values() if False}"),
        f"{_OWNERS}::test_two_accounts_exchange_their_ids",
    ),
    mutant(
        "service-owners-stay-half-changed",
        "the next head ignores an interrupted change of owners",
        f"{_SERVED}/owners.py",
        ("    volume.undo()\n    volume.undo_older", "    volume.undo_older"),
        f"{_OWNERS}::test_any_head_recovers_from_a_crash_at_any_point[4001-4002]",
    ),
    mutant(
        "service-owners-lose-privileges",
        "a crash after chown(2) loses a file's set-ID bits and capabilities",
        f"{_SERVED}/owners.py",
        ("    _set_if_space(path, _PRIVILEGES, saved)\n", ""),
        f"{_OWNERS}::test_any_head_recovers_from_a_crash_at_any_point[4001-4002]",
    ),
    mutant(
        "service-owners-replay-a-stale-undo",
        "an interrupted change is undone after an older release has used the volume",
        f"{_SERVED}/owners.py",
        ("        self.drop_stale_steps()\n", ""),
        f"{_OWNERS}::test_a_change_is_not_undone_after_an_older_release_has_used_the_volume",
    ),
    mutant(
        "service-owners-leave-the-volume",
        "root gives away the directory that a link in the mount point leads to",
        f"{_SERVED}/owners.py",
        ("        top = _open_mount(point, file_system)\n", ""),
        f"{_PATHS}::test_only_the_volume_gets_the_owner[link]",
    ),
    mutant(
        "service-parent-is-writable",
        "a volume is mounted at a path that another account can redirect",
        f"{_SERVED}/steps/mount.bash",
        ("|| check_parents", "|| true"),
        f"{_PATHS}::test_the_step_refuses_a_parent_that_others_can_modify",
    ),
)
