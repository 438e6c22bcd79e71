"""Earlier releases are taken from git history, and run in isolation from current code."""

from pathlib import Path

import pytest

from tests.samples import require_history
from tools.releases import history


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
