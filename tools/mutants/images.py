"""Mutants of importing and exporting images."""

from tools.mutants.mutant import mutant

_IMAGES = "vastskyd/stream/images.py"
_IMPORTER = "vastskyd/cli/commands/volume/importer.py"
_TESTS = "tests/cli/test_images.py"
_NAMING = f"{_TESTS}::test_image_that_is_not_self_contained_never_reaches_qemu_img"

MUTANTS = (
    mutant(
        "export-ignores-writes",
        "the image of a volume mixes its contents before and after a write",
        "vastskyd/stream/write_watch.py",
        ("counters != self._first", "False"),
        "tests/cli/test_images.py::test_plain_volume_gets_a_snapshot_only_if_it_may_be_written",
    ),
    mutant(
        "image-data-file-is-opened",
        "an image reads any file of the host into a volume",
        _IMAGES,
        ("features & 4:", "False:"),
        _NAMING,
    ),
    mutant(
        "vmdk-descriptor-is-followed",
        "a sparse VMDK image without a capacity names other files",
        _IMAGES,
        (" or not capacity", ""),
        _NAMING,
    ),
    mutant(
        "truncated-image-is-imported",
        "the missing part of an image reads as zeros",
        _IMAGES,
        ("allowed=3", "allowed=2"),
        f"{_TESTS}::test_truncated_image_is_refused",
    ),
    mutant(
        "import-is-not-marked",
        "an interrupted import looks complete",
        _IMPORTER,
        ("add=mark, remove=()", "add=(), remove=()"),
        f"{_TESTS}::test_failed_copy_leaves_nothing_that_looks_complete",
    ),
    mutant(
        "import-ignores-protection",
        "an import overwrites a protected volume",
        _IMPORTER,
        ("if view.protected and", "if False and"),
        f"{_TESTS}::test_protected_or_shared_volume_is_not_overwritten",
    ),
    mutant(
        "direct-write-error-is-lost",
        "an import or a restore succeeds although a write has failed",
        "vastskyd/stream/direct_writer.py",
        (".result()", ".exception()"),
        "tests/stream/test_direct_writer.py::test_failed_write_fails_every_sync",
    ),
)
