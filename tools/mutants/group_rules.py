"""Mutants of the checks that keep a group of volumes valid."""

from tools.mutants.mutant import mutant

_MANAGER = "vastskyd/manager/"
_RULES = "tests/sim/test_group_rules.py::test_"
_SURVIVAL = "tests/sim/test_group_survival.py::test_"

MUTANTS = (
    mutant(
        "follower-leaves-alone",
        "a follower is detached under the services of its main volume",
        _MANAGER + "features/groups/guards.py",
        ("if instead := _main_request(request, volume, main):", 'if instead := "":'),
        _RULES + "a_follower_stays_with_its_attached_main_volume",
    ),
    mutant(
        "main-volume-takes-a-used-follower",
        "a main volume is attached while its follower is used on another head",
        _MANAGER + "features/groups/guards.py",
        ("if head and head != request.head and", "if False and"),
        _RULES + "a_follower_can_be_used_alone",
    ),
    mutant(
        "group-deleted-in-part",
        "the followers are deleted although their main volume is refused",
        "vastskyd/cli/commands/volume/group_deletion.py",
        ("if len(accepted) < len(members):", "if False:"),
        "tests/sim/test_group_deletion.py::test_one_refusal_keeps_all_members",
    ),
    mutant(
        "main-volume-with-a-new-id",
        "a main volume loses its followers when it is compacted or replaced",
        _MANAGER + "state/groups/members.py",
        ("groups.get(volume.repository)", "groups.get(volume.id)"),
        _SURVIVAL + "replacement[db]",
    ),
    mutant(
        "recovered-group-is-unchecked",
        "outdated settings on a follower's disks form a group that is not allowed",
        _MANAGER + "rebuild/groups.py",
        ("if error := group_error(records, volume, main):", "if error := None:"),
        _SURVIVAL + "a_follower_with_outdated_settings[shared]",
    ),
    mutant(
        "units-without-a-missing-follower",
        "a service starts without the follower that a recovery has missed",
        _MANAGER + "derived/desired_state.py",
        ("{*present, *volume.missing_followers}", "present"),
        _SURVIVAL + "units_wait_for_a_missing_follower[False]",
    ),
    mutant(
        "follower-without-permission",
        "whoever may create volumes can add a follower to any volume",
        "vastskyd/dbus/interface_types.py",
        ("requests.CreateVolume) and request.follow:", "requests.CreateVolume) and False:"),
        "tests/dbus/test_polkit.py::test_creating_a_follower_changes_its_main_volume",
    ),
)
