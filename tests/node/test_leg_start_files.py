"""The files in which a head remembers the start ids of its legs."""

from pathlib import Path

from vastskyd.model.ids import ExtentId
from vastskyd.node.head_memory import LegStartFiles
from vastskyd.ports.host import LegStart

ONE, TWO = ExtentId("1" * 16), ExtentId("2" * 16)


def test_next_daemon_reads_the_intact_files(tmp_path: Path) -> None:
    files, start = LegStartFiles(tmp_path / "starts"), LegStart(3, "a" * 16, has_changed=True)
    assert files.read() == {}
    files.write(ONE, start)
    files.write(TWO, start)
    files.write(TWO, None)
    (tmp_path / "starts" / ("3" * 16)).write_text("[3,")
    assert LegStartFiles(tmp_path / "starts").read() == {ONE: start}


def test_unwritable_directory_is_no_error(tmp_path: Path) -> None:
    files = LegStartFiles(tmp_path / "missing/starts")
    files.write(ONE, LegStart(3, "a" * 16))
    files.write(ONE, None)
    assert files.read() == {}
