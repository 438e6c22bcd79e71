"""The table of areas matches the tree."""

from pathlib import Path

import pytest

from tests.areas import AREAS, areas_of
from tests.contract.suite_fixtures import SUITES

ROOT = Path(__file__).resolve().parents[2]


def test_change_to_md_selects_the_md_tests():
    assert areas_of(["vastskyd/kernel/md/bitmap.py"]) == {"md", "parity", "smoke"}


def test_change_to_the_manual_selects_nothing():
    assert not areas_of(["docs/guide/monitoring.md", "README.md"])


@pytest.mark.parametrize("field", ["sources", "tests"])
def test_every_word_matches_something(field):
    if field == "tests":
        paths = [*ROOT.glob("tests/**/*_lab.py"), *ROOT.glob("tests/lab/*")]
    else:
        tops = ("vastskyd", "units", "rules.d", "packaging", "cockpit", "tools")
        paths = [*ROOT.iterdir(), *(path for top in tops for path in (ROOT / top).rglob("*"))]
    known = [str(path.relative_to(ROOT)) for path in paths] + [f"kernel[{each}]" for each in SUITES]
    words = [word for area in AREAS.values() for word in getattr(area, field).split()]
    assert [word for word in words if not any(word in name for name in known)] == []


def test_every_guest_test_is_in_an_area():
    # The contract suites run test_systemd_lab.py inside their guests.
    files = set(ROOT.glob("tests/**/test_*_lab.py")) - {
        ROOT / "tests/transports/test_systemd_lab.py"
    }
    ids = [str(path.relative_to(ROOT)) for path in files] + [f"kernel[{each}]" for each in SUITES]
    assert [each for each in ids if not any(area.has_test(each) for area in AREAS.values())] == []
