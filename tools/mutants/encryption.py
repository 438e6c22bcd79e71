"""Mutants of the safeguards of encrypted volumes."""

from tools.mutants.mutant import Mutant, mutant

_LUKS = "vastskyd/kernel/luks.py"
_KEYS = "vastskyd/manager/commands/keys.py"
_DESIRED = "vastskyd/manager/derived/desired_state.py"
_REBUILD = "vastskyd/manager/rebuild/volumes.py"
_POOLS = "vastskyd/head/planning/pools.py"


def _simulated(name: str, off: str, file: str, change: tuple[str, str], test: str) -> Mutant:
    return mutant(f"crypt-{name}", off, file, change, f"tests/sim/test_encryption.py::test_{test}")


def _on_files(name: str, off: str, change: tuple[str, str], test: str) -> Mutant:
    return mutant(f"crypt-{name}", off, _LUKS, change, f"tests/kernel/test_luks.py::test_{test}")


MUTANTS = (
    _simulated(
        "plaintext",
        "an encrypted volume is exposed without dm-crypt",
        _DESIRED,
        ("crypt=crypt_spec(volume),", "crypt=None,"),
        "replaced_key_stays_with_its_volumes",
    ),
    _simulated(
        "formatted-again",
        "a volume whose header is lost gets a new one",
        "vastskyd/manager/state/encryption.py",
        ("format=volume.unformatted", "format=True"),
        "unreadable_header_is_refused_and_never_replaced",
    ),
    _on_files(
        "header-replaced",
        "a header is overwritten before the manager has recorded it",
        ("if any(found.startswith(", "if False and any(found.startswith("),
        "header_is_never_replaced",
    ),
    _on_files(
        "signed-early",
        "a torn header has a signature, and blocks the next format",
        ("_with_signatures(header, signed=False)", "header"),
        "interrupted_format_is_completed",
    ),
    _on_files(
        "null-cipher",
        "a key slot without encryption supplies the volume key",
        ("for slot in metadata.keyslots.values()} != {CIPHER}", "for slot in ()}"),
        "other_parameters_are_refused",
    ),
    _simulated(
        "any-key",
        "a head accepts the key of another cluster",
        _KEYS,
        ("if known and request.key_id not in known", "if False and request.key_id not in known"),
        "only_the_clusters_key_is_loaded_and_only_on_heads",
    ),
    _simulated(
        "standby-without-key",
        "a volume fails over to a head that cannot unlock it",
        "vastskyd/manager/state/node_status.py",
        ("not self.has_key_of(volume)", "False"),
        "head_without_the_key_is_refused_skipped_and_reported",
    ),
    _simulated(
        "snapshot-without-header",
        "a snapshot is created that can never be unlocked",
        "vastskyd/manager/state/encryption.py",
        ("if volume.unformatted:", "if False:"),
        "volume_without_a_header_gets_no_snapshot",
    ),
    _simulated(
        "backup-decrypted",
        "a backup reads its snapshot through dm-crypt",
        _POOLS,
        ("None if snapshot == pool.backup else spec.crypt", "spec.crypt"),
        "backups_hold_ciphertext_and_need_no_key",
    ),
    _simulated(
        "changes-shifted",
        "an incremental export reads the wrong ranges",
        "vastskyd/head/changes.py",
        ("header_bytes(view.key_id)", "0"),
        "snapshots_rollback_clones_and_rename",
    ),
    _simulated(
        "forgotten-in-rebuild",
        "a rebuilt database takes an encrypted volume for a plain one",
        _REBUILD,
        ("max(f.record.key_id for f in found)", '""'),
        "database_rebuild_keeps_keys_and_headers",
    ),
    _simulated(
        "restore-stays-plain",
        "the device of an interrupted restore stays without dm-crypt",
        "vastskyd/head/planning/assembly.py",
        ("draft.actions += plan_unencrypted_device(spec, draft.observed)", "pass"),
        "restore_that_the_disks_did_not_record_gets_dm_crypt_after_a_rebuild",
    ),
)
