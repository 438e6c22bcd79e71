"""Mutants of the object store's durability, integrity and consistency."""

from tools.mutants.mutant import mutant

_FORMAT = "vastskyd/objects/sets/file_format.py"
_FILES = "vastskyd/objects/index/files.py"
_POSTGRES = "vastskyd/objects/index/postgres.py"

_SYNCED = "tests/objects/test_crashes.py::test_file_and_directories_are_synced_before_the_commit"
_FENCED = "tests/objects/test_postgres.py::test_fenced_server_gives_no_stale_answer"
_CLAIMS = "tests/objects/test_set_claims.py"
_SAFETY = "tests/objects/cluster/test_safety.py"
_SETS = "tests/objects/test_sets.py"

MUTANTS = (
    mutant(
        "objects-unknown-host-is-path-style",
        "a virtual-hosted request deletes an object of another bucket",
        "vastskyd/objects/s3/server.py",
        ("if is_hosted:", "if False:"),
        "tests/objects/s3/test_addressing.py::test_bucket_below_an_unknown_name_is_refused",
    ),
    mutant(
        "objects-stray-xml-text-ignored",
        "a malformed lifecycle filter expires the whole bucket",
        "vastskyd/objects/s3/documents.py",
        ("if self.text.strip(_BLANKS):", "if False:"),
        "tests/objects/s3/test_expectations.py::test_misplaced_prefix_does_not_expire_the_bucket",
    ),
    mutant(
        "objects-form-fields-unchecked",
        "the user of an upload form makes the object public",
        "vastskyd/objects/s3/forms/policy.py",
        ("if unchecked:", "if False:"),
        "tests/objects/s3/test_forms.py::test_form_outside_its_policy_stores_nothing",
    ),
    mutant(
        "objects-policy-element-ignored",
        "a bucket is published without the policy's condition",
        "vastskyd/objects/s3/policies.py",
        ("if others := value.keys() - names:", "if others := set():"),
        "tests/objects/s3/test_policies.py::test_unenforced_policy_is_not_stored",
    ),
    mutant(
        "objects-subresource-unsigned",
        "an upload URL can change the object's ACL or retention",
        "vastskyd/objects/s3/signature_v2.py",
        ("_SIGNED = SUBRESOURCES | ", "_SIGNED = "),
        "tests/objects/s3/test_presigned.py::test_altered_version_2_url_is_refused",
    ),
    mutant(
        "objects-lock-ignored",
        "a locked version is deleted",
        "vastskyd/objects/index/versions.py",
        ("protection.check_unlocked(info.attributes, time_ms, bypass=bypass)", "pass"),
        "tests/objects/test_protection.py::test_expiry_waits_for_the_end_of_a_lock",
    ),
    mutant(
        "objects-compliance-bypassed",
        "the bypass header ends compliance retention",
        "vastskyd/objects/index/protection.py",
        ('retention.mode == "COMPLIANCE" or not bypass', "not bypass"),
        "tests/objects/s3/test_locks.py::test_retention_can_only_be_extended",
    ),
    mutant(
        "objects-append-only-opts-out",
        "an append-only key's version gets less than the default retention",
        "vastskyd/objects/index/protection.py",
        ("(attributes.retention and not append_only)", "attributes.retention"),
        "tests/objects/s3/test_locks.py::test_append_only_key_cannot_undercut_the_default_retention",
    ),
    mutant(
        "objects-form-member-repeated",
        "a repeated member cancels the conditions of a form's policy",
        "vastskyd/objects/s3/forms/policy.py",
        (", object_pairs_hook=policies.unique", ""),
        "tests/objects/s3/test_forms.py::test_syntax_of_a_policy",
    ),
    mutant(
        "objects-append-only-overwrites",
        "an append-only key replaces an object",
        "vastskyd/objects/index/versions.py",
        ("if new.append_only:", "if False:"),
        "tests/objects/s3/test_locks.py::test_append_only_key_replaces_nothing_without_versioning",
    ),
    mutant(
        "objects-row-checksum-ignored",
        "damaged metadata is returned",
        "vastskyd/objects/index/records.py",
        ("encoded[-4:] == _crc(encoded[:-4], columns)", "True"),
        "tests/objects/test_protection.py::test_no_flipped_bit_changes_the_attributes",
    ),
    mutant(
        "objects-reserve-kept",
        "nothing can be deleted on a full file system",
        "vastskyd/objects/index/sqlite.py",
        ("if isinstance(failure, NoSpaceError):", "if False:"),
        "tests/objects/test_space.py::test_file_system_without_a_free_block_can_be_emptied",
    ),
    mutant(
        "objects-file-not-synced",
        "a PUT is acknowledged before its data is on the disk",
        _FORMAT,
        ("            os.fsync(self._fd)\n", ""),
        _SYNCED,
    ),
    mutant(
        "objects-directory-not-synced",
        "a new directory can vanish with the acknowledged files in it",
        "vastskyd/objects/sets/local.py",
        ('sync_directory(directory.rpartition("/")[0])', "pass"),
        _SYNCED,
    ),
    mutant(
        "objects-checksum-ignored",
        "a GET returns corrupt data",
        _FORMAT,
        ("if actual != self.table[offset : offset + _CRC.size]:", "if False:"),
        "tests/objects/test_store.py::test_damaged_block_fails_only_the_reads_that_touch_it",
    ),
    mutant(
        "objects-unknown-commit-deletes-file",
        "a committed version loses its file when the commit is not confirmed",
        "vastskyd/objects/writer.py",
        ("if not (self._received and unknown):", "if True:"),
        "tests/objects/test_crashes.py::test_commit_that_reports_an_error_keeps_its_file",
    ),
    mutant(
        "objects-horizon-ignored",
        "a slow PUT is acknowledged although the sweep has deleted its file",
        _FILES,
        ("raise SweptError(horizon_ms)", "pass"),
        "tests/objects/test_maintenance.py::test_put_that_pauses_across_a_sweep_is_refused",
    ),
    mutant(
        "objects-fenced-index-trusted",
        "a fenced index answers with stale data",
        _POSTGRES,
        ("sent_s + TRUST_S", "sent_s + 3000.0"),
        _FENCED,
    ),
    mutant(
        "objects-previous-server-trusted",
        "the new index server's heartbeat vouches for connections to the old one",
        _POSTGRES,
        ("SELECT pg_postmaster_start_time(),", "SELECT 1,"),
        _FENCED,
    ),
    mutant(
        "objects-key-not-locked",
        "two gateways both win a conditional PUT",
        _POSTGRES,
        ('mode = "_shared" if depth < len(path) else ""', 'mode = "_shared"'),
        "tests/objects/test_store.py::test_one_of_many_conditional_puts_wins",
    ),
    mutant(
        "objects-refused-rows-written",
        "the next transaction on a connection commits the rows of a refused request",
        _POSTGRES,
        ('self.begin, self._deferred = "", []', 'self.begin = ""'),
        "tests/objects/test_postgres.py::test_deferred_rows_belong_to_their_transaction",
    ),
    mutant(
        "objects-workers-not-asked",
        "a key is reported as revoked while a worker process accepts it",
        "vastskyd/objects/cluster/gateway.py",
        ("await self._workers.ask()", "[]"),
        "tests/objects/cluster/test_workers.py::test_all_processes_serve_count_and_revoke_keys",
    ),
    mutant(
        "objects-drain-ignores-racks",
        "a drain puts both copies in one rack",
        "vastskyd/objects/maintenance.py",
        ("avoid_racks=racks", "avoid_racks=()"),
        f"{_SETS}::test_drain_moves_everything_and_keeps_the_racks_apart",
    ),
    mutant(
        "objects-fenced-gateway-answers",
        "a gateway that was left on a former head accepts revoked keys",
        "vastskyd/objects/cluster/gateway.py",
        ("create_server(self._client_store,", "create_server(store,"),
        f"{_SAFETY}::test_a_gateway_whose_volume_refuses_writes_does_not_answer",
    ),
    mutant(
        "objects-rolled-back-index-does-not-wait",
        "after a rollback, gateways read from a fenced server while its successor accepts writes",
        "vastskyd/objects/cluster/index.py",
        (" or _read(self._volume / _HISTORY_FILE) != history", ""),
        "tests/objects/cluster/test_index.py::test_only_the_predecessors_own_shutdown_ends_the_wait",
    ),
    mutant(
        "objects-foreign-index-used",
        "a store serves and changes the objects in another store's database",
        "vastskyd/objects/cluster/gateway.py",
        ("self._index.expected_id = known", "pass"),
        f"{_SAFETY}::test_the_database_of_another_store_is_refused",
    ),
    mutant(
        "objects-upload-ends-on-drained-set",
        "an acknowledged object is stored on a set that was reported as drained",
        "vastskyd/objects/writer.py",
        ("        await self._leave_draining_sets()\n", ""),
        "tests/objects/test_drain.py::test_upload_in_flight_does_not_end_on_a_drained_set",
    ),
    mutant(
        "objects-drained-set-accepts-files",
        "a gateway with old settings stores an object on a set that is about to be deleted",
        _FILES,
        ("    if closed:", "    if False:"),
        f"{_CLAIMS}::test_a_closed_set_gets_no_files_until_it_is_reopened",
    ),
    mutant(
        "objects-set-initialized-twice",
        "two gateways with one set ID each store a part of its files",
        "vastskyd/objects/sets/local.py",
        ('if path.name == f"{self._candidate}{token}":', "if True:"),
        f"{_CLAIMS}::test_only_one_of_two_gateways_with_the_same_set_id_initializes_it",
    ),
    mutant(
        "objects-peer-not-authenticated",
        "anyone can read and delete a set's files",
        "vastskyd/objects/sets/tls.py",
        ("ssl.CERT_REQUIRED", "ssl.CERT_OPTIONAL"),
        f"{_SETS}::test_set_server_refuses_strangers_and_bad_requests",
    ),
)
