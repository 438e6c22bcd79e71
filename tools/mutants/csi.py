"""The CSI driver formats only new volumes, and takes none from a live node."""

from tools.mutants.mutant import mutant

_PROGRAM = "tests/drivers/test_csi_program.py"

MUTANTS = (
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
)
