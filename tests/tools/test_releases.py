"""Earlier releases are taken from git history, and run in isolation from current code."""

import sys
from pathlib import Path

import pytest

from tests.objects.postgres import find_programs
from tests.requirements import require_backup_programs
from tests.samples import SAMPLES, require_history, since
from tools.releases import history
from tools.releases.__main__ import main

# Only the previous release keeps these samples.
INTERFACES = {"dbus.xml", "messages.json", "offered.json"}


def test_missing_history_is_explained(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(history, "ROOT", tmp_path)
    monkeypatch.setattr(history, "CACHE", tmp_path / "build")
    with pytest.raises(history.NoHistoryError, match=r"6754015.*git fetch --unshallow"):
        history.packages("0.3.0")
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("version", ["0.2.0", "0.3.0"])
def test_a_release_imports_no_current_module(version: str) -> None:
    require_history(version)
    program = """if True:
        import importlib.util, vastskyd
        print(vastskyd.__version__, importlib.util.find_spec("vastskyd.simulator"))"""
    assert history.run_python(version, "-c", program).decode() == f"{version} None\n"


@pytest.mark.long
@since(1)
def test_generated_samples_match_the_stored_ones(
    version: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The other samples contain keys and times that differ in each run."""
    require_history(version)
    if history.RELEASES[version].level > 1:
        find_programs()
        require_backup_programs()
    output, stored = tmp_path / "samples", SAMPLES / version
    monkeypatch.setattr(sys, "argv", ["releases", "samples", version, "--output", str(output)])
    main()
    names = {each.name for each in stored.iterdir()}
    assert {each.name for each in output.iterdir()} ^ names <= INTERFACES
    for name in names & {"offered.json", "records.json", "dbus.xml"}:
        assert (output / name).read_text() == (stored / name).read_text()
    with pytest.raises(SystemExit):  # existing samples are never replaced
        main()
