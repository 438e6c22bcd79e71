"""Mutants of authorization and idempotency."""

from tools.mutants.mutant import mutant

_SERVICE = "vastskyd/dbus/dispatch.py"
_AUTHORITY = "vastskyd/dbus/authorization.py"
_TABLE = "vastskyd/dbus/interface_types.py"
_ACTS = "vastskyd/manager/commands/dispatch.py"

_POLKIT = "tests/dbus/test_polkit.py"
_ASKED = "tests/sim/test_commands.py"
_STORAGE = "tests/sim/test_storage_host_access.py"

MUTANTS = (
    mutant(
        "only-the-first-subject",
        "the right to one volume gives access to another that the request names",
        "vastskyd/dbus/authorization.py",
        ("for details in subjects:", "for details in subjects[:1]:"),
        "tests/dbus/test_polkit.py::test_each_named_object_needs_the_permission",
    ),
    mutant(
        "configure-changes-trust",
        "a user who may change only defaults lets storage hosts control the cluster",
        "vastskyd/dbus/interface_types.py",
        ("request.trusted is not None", "False"),
        "tests/dbus/test_polkit.py::test_configuring_trust_needs_its_own_action",
    ),
    mutant(
        "storage-hosts-are-trusted",
        "a storage host changes the cluster",
        "vastskyd/manager/leadership/supervisor.py",
        ("return access_of(records).trusts(peer)", "return True"),
        f"{_STORAGE}::test_a_storage_host_acts_only_for_itself",
    ),
    mutant(
        "secrets-are-not-sealed",
        "disk metadata contains secrets in clear",
        "vastskyd/manager/derived/desired_state.py",
        ("segment.revision, settings), settings.marks()", "segment.revision, settings), settings"),
        f"{_STORAGE}::test_secrets_reach_storage_hosts_only_while_they_are_trusted",
    ),
    mutant(
        "rebuild-believes-roles",
        "a storage host becomes a head in a rebuild",
        "vastskyd/manager/rebuild/volumes.py",
        ("access.without_false_heads(source)", "source"),
        f"{_STORAGE}::test_a_rebuild_ignores_forged_roles_and_settings",
    ),
    mutant(
        "act-by-name",
        "a request authorized for one volume changes another that has taken its name",
        _SERVICE,
        ("parsed = method.parse(call.body, object_id)", "pass"),
        f"{_POLKIT}::test_change_uses_the_id_that_polkit_was_asked_about",
    ),
    mutant(
        "a-denial-is-a-yes",
        "a denial by polkit is ignored",
        _AUTHORITY,
        ("if verdict is not Verdict.ALLOWED:", "if verdict is Verdict.ABSENT:"),
        f"{_POLKIT}::test_each_change_needs_its_polkit_action",
    ),
    mutant(
        "absent-polkit-is-a-yes",
        "without polkit, every request is authorized",
        _AUTHORITY,
        ("if verdict is not Verdict.ALLOWED:", "if verdict is Verdict.DENIED:"),
        f"{_POLKIT}::test_error_without_polkit",
    ),
    mutant(
        "wipe-as-enrol",
        "the right to enrol disks also permits wiping them",
        _TABLE,
        ("return self.destroying_actions", "return (self.action,)"),
        f"{_POLKIT}::test_each_change_needs_its_polkit_action",
    ),
    mutant(
        "key-for-anything",
        "a reused idempotency key returns another request's result",
        _ACTS,
        ("if before.digest != _digest(request) and", "if False and"),
        f"{_ASKED}::test_the_same_key_twice_is_done_once_also_by_the_next_manager",
    ),
    mutant(
        "key-forgotten",
        "a request with a repeated idempotency key is executed twice",
        _ACTS,
        ("        _remember(context, request, answer)", "        pass"),
        f"{_ASKED}::test_the_same_key_twice_is_done_once_also_by_the_next_manager",
    ),
    mutant(
        "command-acts-before-validation",
        "a command acts on its valid names although another is mistaken",
        "vastskyd/cli/batch.py",
        ("isinstance(each, _MISTAKES) or is_protection_error(each)", "False"),
        "tests/live/test_mistaken_arguments.py::test_nothing_changes",
    ),
    mutant(
        "domain-share-without-first-acl",
        "access to a domain share survives its revocation",
        "vastskyd/services/smb_member.py",
        ("    _store_first_acl()\n", ""),
        "tests/services/test_smb_domain.py::test_revoked_access_ends_below_the_folder",
    ),
)
