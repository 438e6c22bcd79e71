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
)
