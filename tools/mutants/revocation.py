"""Mutants of the revocation of tokens, certificates and the secrets of managers."""

from tools.mutants.mutant import mutant

MUTANTS = (
    mutant(
        "tokens-not-revoked",
        "a revoked token admits a host",
        "vastskyd/manager/rules/hosts/certificates.py",
        ("context.records.delete(secret)", "pass"),
        "tests/node/test_first_commands.py::test_revoked_token_admits_no_host",
    ),
    mutant(
        "replaced-manager-accepted",
        "a replaced machine connects under a manager's name",
        "vastskyd/node/certificate_renewal.py",
        (
            "if self._is_replaced(shown):",
            "if self._is_replaced(shown) and shown.node not in self._managers.hosts:",
        ),
        "tests/node/test_certificates.py::test_replaced_manager_is_rejected_in_both_directions",
    ),
    mutant(
        "dialed-peer-unchecked",
        "a host connects to a replaced machine",
        "vastskyd/peers/hub.py",
        ("self._options.dialed(shown_by(certificate, node))", "pass"),
        "tests/node/test_certificates.py::test_replaced_manager_is_rejected_in_both_directions",
    ),
    mutant(
        "standby-accepts-removed",
        "a standby manager accepts a removed host",
        "vastskyd/node/certificate_renewal.py",
        (" and not self._certifier.follows", ""),
        "tests/node/test_certificates.py::test_standby_rejects_a_removed_host_until_a_recovery",
    ),
    mutant(
        "last-ca-deleted",
        "a former manager deletes the only CA",
        "vastskyd/node/manager_storage.py",
        (" or keeper not in Managers(identity).hosts", ""),
        "tests/node/test_manager_secrets.py::test_possible_last_copy_stays",
    ),
    mutant(
        "foreign-ca-deleted",
        "a host deletes the CA of its previous cluster",
        "vastskyd/node/manager_storage.py",
        (" or _are_foreign(identity, config)", ""),
        "tests/node/test_manager_secrets.py::test_possible_last_copy_stays",
    ),
    mutant(
        "replaced-manager-forgotten",
        "nothing asks for a new CA after a manager's reinstallation",
        "vastskyd/manager/commands/join.py",
        ("note_departure(context, name)", "pass"),
        "tests/sim/test_former_managers.py",
    ),
    mutant(
        "replaced-key-not-revoked",
        "a replaced machine returns with a later certificate",
        "vastskyd/manager/commands/join.py",
        ("revoke_key(context.records, before)", "pass"),
        "tests/manager/test_join.py",
    ),
    mutant(
        "removed-key-not-revoked",
        "a removed machine returns when its name is reused",
        "vastskyd/manager/commands/nodes.py",
        ("revoke_key(context.records, node)", "pass"),
        "tests/manager/test_join.py",
    ),
    mutant(
        "replaced-session-served",
        "a new leader serves a replaced machine",
        "vastskyd/node/certificate_renewal.py",
        ("if self._cut_if_replaced(peer):", "if False:"),
        "tests/node/test_certificates.py::test_leader_checks_its_records_for_replacements",
    ),
    mutant(
        "restore-uses-standby-ca",
        "a backup restores a replaced CA",
        "vastskyd/node/backup.py",
        ("_with_shared_ca(backup).texts", "backup.texts"),
        "tests/node/test_manager_certificates.py::test_standby_backup_restores_the_current_ca",
    ),
    mutant(
        "reset-clock-renews",
        "a manager with a reset clock discards its valid certificate",
        "vastskyd/manager/certificates.py",
        ("if self._clock.now_s() < begins_s:", "if False:"),
        "tests/node/test_certificates.py::test_clock_that_was_reset_changes_no_certificate",
    ),
    mutant(
        "expired-renewal-accepted",
        "a host installs a certificate that has expired",
        "vastskyd/node/own_certificate.py",
        ("if life.is_over(now_s):", "if False:"),
        "tests/node/test_certificates.py::test_expired_renewal_is_refused",
    ),
    mutant(
        "future-token-accepted",
        "a wrong clock makes a token valid for years",
        "vastskyd/manager/commands/join.py",
        ("if _is_ahead(context, secret):", "if False:"),
        "tests/manager/test_join.py",
    ),
    mutant(
        "address-in-use-taken",
        "a member takes a running node's address",
        "vastskyd/manager/commands/join.py",
        (" and is_member and _may_have_moved(context, other)", " and is_member"),
        "tests/manager/test_join.py",
    ),
)
