"""The CSI driver formats only new volumes, and takes none from a live node."""

from tools.mutants.mutant import mutant

_FAILURES = "tests/sim/test_csi_failures.py"
_HEADS = "vastskyd/manager/rules/attachment/dead_heads.py"
_PROGRAM = "tests/drivers/test_csi_program.py"
_SHARES = "tests/sim/test_csi_shares.py"

MUTANTS = (
    mutant(
        "csi-deletes-a-mounted-share",
        "the mounts of a deleted claim hang, and then reach the next claim with its address",
        "vastskyd/drivers/csi/shares.py",
        ("or not share.clients:", "or True:"),
        f"{_SHARES}::test_claim_is_mounted_twice_and_deleted_only_without_clients[False]",
    ),
    mutant(
        "csi-deletes-a-moving-share",
        "a mounted claim is deleted before its clients have reached the next head",
        "vastskyd/drivers/csi/shares.py",
        ("is_interrupted |=", "is_interrupted &="),
        f"{_SHARES}::test_mounted_claim_is_kept_while_its_head_changes[True-6]",
    ),
    mutant(
        "csi-deletes-a-used-clone",
        "a repeated creation deletes a claim's data because it cannot be shared again",
        "vastskyd/drivers/csi/shares.py",
        ("if is_new:  #", "if True:  #"),
        f"{_SHARES}::test_refusal_leaves_no_new_volume_but_keeps_a_used_one",
    ),
    mutant(
        "csi-formats-a-damaged-volume",
        "a volume that has lost its superblock is formatted again",
        "vastskyd/drivers/csi/node.py",
        ("if UNFORMATTED_LABEL in volume.labels:", "if True:"),
        f"{_PROGRAM}::test_file_system_keeps_its_data_and_is_formatted_only_once",
    ),
    mutant(
        "csi-trusts-an-outdated-label",
        "a label from an old database has a file system overwritten",
        "vastskyd/drivers/csi/devices.py",
        ("if is_blank:", "if True:"),
        f"{_PROGRAM}::test_only_an_incomplete_file_system_is_formatted_again[ext4]",
    ),
    mutant(
        "csi-takes-a-staged-volume",
        "a second node takes a block volume that its pod has not opened yet",
        "vastskyd/drivers/csi/node.py",
        ("takeover=claims.FOR_CONTAINERS", "takeover=claims.FOR_GUESTS"),
        "tests/sim/test_csi.py::test_only_a_dead_node_loses_its_volume[exclusive]",
    ),
    mutant(
        "csi-deletes-a-staged-volume",
        "a block volume that is staged on a live node is detached and deleted",
        "vastskyd/drivers/csi/controller.py",
        ("elif _ABANDONED not in volume.labels:", "elif False:"),
        "tests/sim/test_csi.py::test_volume_of_a_dead_node_can_be_deleted[exclusive]",
    ),
    mutant(
        "csi-keeps-a-cut-off-user",
        "a node that was cut off overwrites a shared volume when it returns",
        "vastskyd/drivers/claims.py",
        ("elif takeover.if_shared and", "elif False and"),
        f"{_FAILURES}::test_cut_off_user_is_fenced_before_a_pod_starts[stage]",
    ),
    mutant(
        "csi-does-not-await-a-revocation",
        "a pod starts while the head still executes the requests of a replaced one",
        "vastskyd/manager/rules/attachment/uses.py",
        ("use) and not revoked_users(volume):", "use):"),
        f"{_FAILURES}::test_cut_off_user_is_fenced_before_a_pod_starts[stage on the head]",
    ),
    mutant(
        "csi-unstages-a-published-volume",
        "the volume of a running pod is taken for forgotten",
        "vastskyd/drivers/csi/node.py",
        (" or self._targets(name, link.readlink()):", ":"),
        f"{_FAILURES}::test_only_a_forgotten_volume_is_unstaged[capability0]",
    ),
    mutant(
        "csi-fences-a-working-source",
        "a stopped vastskyd costs a pod its volume, although its clone can still read it",
        _HEADS,
        (" and leg.extent not in active for", " for"),
        f"{_FAILURES}::test_source_stays_while_its_copy_can_read_it",
    ),
    mutant(
        "csi-rule-fences-other-volumes",
        "a snapshot request takes any volume from a head whose vastskyd is stopped",
        _HEADS,
        ("if not has_driver:", "if False:"),
        f"{_FAILURES}::test_other_volumes_wait_for_their_dead_head",
    ),
    mutant(
        "lost-head-fences-other-users",
        "a host that is briefly unreachable loses a shared volume whose head was declared lost",
        _HEADS,
        ("not all(context.is_gone(", "not any(context.is_gone("),
        "tests/sim/test_proxmox.py::test_lost_head_does_not_shorten_the_wait_for_another_user",
    ),
)
