"""Tests in guests use the product's defaults, unless they say why not."""

from pathlib import Path

import pytest

from tools.cluster.deviations import DEFAULTS, Deviations

ROOT = Path(__file__).parents[2]
FOLDERS = (
    *(f"tests/{name}" for name in ("cluster", "smoke", "vagrant")),
    *(f"tools/{name}" for name in ("bench", "cluster", "demo", "soak")),
)


@pytest.mark.parametrize("option", ["--one-manager", "--data-encryption"])
def test_only_a_deviation_switches_a_default_off(option: str) -> None:
    files = [path for folder in FOLDERS for path in (ROOT / folder).rglob("*.py")]
    assert [path.name for path in files if option in path.read_text()] == ["deviations.py"]
    assert DEFAULTS.options() == []


@pytest.mark.parametrize("reason", [True, "", "yes"])
def test_a_deviation_needs_a_reason(reason: str) -> None:
    with pytest.raises(ValueError, match="give the reason"):
        Deviations(one_manager=reason)
