"""Mutants of who may do what, and of what is done once."""

from tools.mutants.mutant import mutant

_SERVICE = "vastskyd/dbus/dispatch.py"
_AUTHORITY = "vastskyd/dbus/authorization.py"
_TABLE = "vastskyd/dbus/interface_types.py"
_ACTS = "vastskyd/manager/commands/dispatch.py"

_POLKIT = "tests/dbus/test_polkit.py"
_ASKED = "tests/sim/test_commands.py"

MUTANTS = (
    mutant(
        "act-by-name",
        "who polkit let change one volume changes another that has its name by now",
        _SERVICE,
        ("parsed = method.parse(call.body, object_id)", "pass"),
        f"{_POLKIT}::test_change_uses_the_id_that_polkit_was_asked_about",
    ),
    mutant(
        "a-denial-is-a-yes",
        "polkit's no is not one",
        _AUTHORITY,
        ("if verdict is not Verdict.ALLOWED:", "if verdict is Verdict.ABSENT:"),
        f"{_POLKIT}::test_each_change_needs_its_polkit_action",
    ),
    mutant(
        "absent-polkit-is-a-yes",
        "without polkit everybody may all",
        _AUTHORITY,
        ("if verdict is not Verdict.ALLOWED:", "if verdict is Verdict.DENIED:"),
        f"{_POLKIT}::test_error_without_polkit",
    ),
    mutant(
        "wipe-as-enrol",
        "who may enrol empty disks may destroy what is on others",
        _TABLE,
        ("return Action.DESTROY_DATA", "return self.action"),
        f"{_POLKIT}::test_each_change_needs_its_polkit_action",
    ),
    mutant(
        "key-for-anything",
        "a key that was used for another request answers for this one",
        _ACTS,
        ("if before.digest != _digest(request):", "if False:"),
        f"{_ASKED}::test_the_same_key_twice_is_done_once_also_by_the_next_manager",
    ),
    mutant(
        "key-forgotten",
        "what is asked twice under one key is done twice",
        _ACTS,
        ("        _remember(context, request, answer)", "        pass"),
        f"{_ASKED}::test_the_same_key_twice_is_done_once_also_by_the_next_manager",
    ),
)
